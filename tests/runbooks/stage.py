"""The machines on which a runbook runs. Each is a folder and three ports of this machine, with a real node process."""

import contextlib
import json
import os
import re
import secrets
import shutil
import signal
import subprocess
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path

import launcher

from database import Database
from pages import RUNBOOKS, VARIABLE, Block, CheckError, match_output, read_blocks

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parents[1]
FOUNDERS = ["node-1", "node-2", "node-3"]
MACHINES = [*FOUNDERS, "node-4"]
# The ports of the pages: for nodes, for calls, and for operators.
PORTS = [8001, 8080, 9001]
TIMEOUT = 150
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))

ABSOLUTE_PATH = re.compile(r"""(?<![^\s"'=<>])/(?!dev/null)(?=\w)""")
PROGRESS = re.compile(r"^\[\d[\dhms ]*\] .*\n", re.MULTILINE)
# These commands only look, so an operator repeats them until a change shows. A command with `--wait` waits by itself.
LOOKS = re.compile(r"casty (status|calls|top|stuck|mirror|entity \S+ \S+)( --token-file \S+)?")


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    launcher.wait_until(what, condition, TIMEOUT)


class Stage:
    """Runs the blocks of one page, and gives an incident the means to break the cluster."""

    def __init__(self, folder: Path, programs: Path, blocks: list[Block], role: str) -> None:
        self.folder = folder
        self.programs = programs
        self.blocks = blocks
        self.values: dict[str, str] = {}
        self.desk = folder / "desk"
        self.database = Database()
        names = [f"{machine}.example.org:{port}" for machine in MACHINES for port in PORTS]
        self.addresses = {name: launcher.free_address() for name in names}
        self.variables = {
            "PATH": f"{HERE / 'bin'}:{programs}:{os.environ['PATH']}",
            "LC_ALL": "C.UTF-8",
            "MACHINES": str(folder),
            "CASTY_URL": self.translate("http://node-1.example.org:9001"),
            "CASTY_TOKEN_FILE": str(self.desk / "page.token"),
            "PGHOST": str(self.database.folder),
            "PGUSER": "shop",
            "CASTY_HTTP_SHUTDOWN_DELAY": "0s",
            # A busy machine delays the heartbeats of programs that are not optimised.
            "CASTY_ELECTION_TIMEOUT": "2s",
            "CASTY_LINK_TIMEOUT": "10s",
        }
        self.desk.mkdir(parents=True)
        # All machines, and the desk of the operator, share this storage.
        (folder / "any/mnt/backups").mkdir(parents=True)
        self.archive = folder / "any/mnt/archive/shop"
        self.archive.mkdir(parents=True)
        (self.desk / "archive.keys").write_text(secrets.token_hex(32))
        # The commands of the page get only the role that the page names.
        tokens = ""
        for holder, its_role in [("page", role), ("incident", "repair"), ("verify", "operate")]:
            token = secrets.token_hex(32)
            (self.desk / f"{holder}.token").write_text(token)
            tokens += f"{'ann' if holder == 'page' else holder} {its_role} {token}\n"
        secret = secrets.token_hex(32)
        for machine in MACHINES:
            self.set_up(machine, secret, tokens)

    def set_up(self, machine: str, secret: str, tokens: str) -> None:
        """Installs the program as deploy/README.md does for systemd."""
        root = self.folder / machine
        for folder in ["etc/shop", "usr/local/bin", "var/lib/shop", "var/backups/shop"]:
            (root / folder).mkdir(parents=True)
        (root / "mnt").symlink_to(self.folder / "any/mnt")
        for version in ["v1", "v2"]:
            (root / f"opt/shop/{version}").mkdir(parents=True)
            (root / f"opt/shop/{version}/shop").symlink_to(self.programs / f"examples/accounts_{version}")
        (root / "usr/local/bin/shop").symlink_to(root / "opt/shop/v1/shop")
        (root / "etc/shop/secret").write_text(secret)
        (root / "etc/shop/tokens").write_text(tokens)
        for file in ["archive.keys", "verify.token"]:
            shutil.copy(self.desk / file, root / "etc/shop")
        (root / "admin-url").write_text(self.translate(f"http://{machine}.example.org:9001"))
        settings = (REPOSITORY / "deploy/systemd/shop.toml").read_text().partition("[shop]")[0]
        settings = settings.replace("0.0.0.0", f"{machine}.example.org")
        # The page that adds a node begins with a copy of the settings of node-1.
        if machine in FOUNDERS:
            settings = settings.replace('= "node-1', f'= "{machine}')
            settings = settings.replace("zone-1", machine.replace("node", "zone"))
        (root / "etc/shop/shop.toml").write_text(self.translate(settings, machine))

    def translate(self, text: str, machine: str = "any") -> str:
        """Replaces the addresses and absolute paths of a page. `bin/ssh` puts its machine in the place of `any`."""
        for name, address in self.addresses.items():
            text = text.replace(name, address)
        if "example.org:" in text:
            raise CheckError(f"no machine has an address in: {text}")
        text = ABSOLUTE_PATH.sub(f"{self.folder}/{machine}/", text)
        return text.replace("db.example.org", str(self.database.folder))

    def translate_back(self, text: str) -> str:
        for name, address in self.addresses.items():
            text = text.replace(address, name)
        return re.sub(rf"{re.escape(str(self.folder))}(/node-\d|/any)?", "", text)

    def execute(self, command: str, variables: dict[str, str]) -> tuple[int, str]:
        """Returns the exit code, and stdout and stderr without the lines that report progress."""
        with subprocess.Popen(
            ["bash", "-e", "-u", "-o", "pipefail", "-c", self.translate(command)],
            cwd=self.desk,
            env=self.variables | variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        ) as process:
            try:
                output, _ = process.communicate(timeout=TIMEOUT)
            except subprocess.TimeoutExpired:
                os.killpg(process.pid, signal.SIGKILL)
                output, _ = process.communicate()
                raise CheckError(f"`{command}` has not ended within {TIMEOUT} s:\n{output}") from None
        return process.returncode, self.translate_back(PROGRESS.sub("", output))

    def follow(self, section: str, *steps: int, page: str | None = None) -> None:
        """Runs the blocks of a section, or only those of some of its steps. `page` follows a link to another page."""
        blocks = read_blocks(RUNBOOKS / f"{page}.md") if page else self.blocks
        blocks = [block for block in blocks if block.section == section and (not steps or block.step in steps)]
        if not blocks:
            raise CheckError(f"the page has no command in the section `{section}`, steps {steps}")
        for block in blocks:
            if block.is_edit:
                self.edit(block.text)
            else:
                self.check(block)
            block.has_run = True

    def check(self, block: Block) -> None:
        if unknown := {name.lower() for name in VARIABLE.findall(block.text)} - self.values.keys():
            raise CheckError(f"{block.place}: no earlier output has the values {sorted(unknown)}")
        command = VARIABLE.sub(lambda name: self.values[name[1].lower()], block.text)
        deadline = time.monotonic() + (90 if LOOKS.fullmatch(command) else 0)
        while True:
            exit_code, output = self.execute(command, {})
            values = match_output(block.output, output)
            if values is not None and exit_code == block.exit_code:
                self.values |= values
                return
            if time.monotonic() > deadline:
                raise CheckError(
                    f"{block.place}: {command}\n"
                    f"--- the page expects exit code {block.exit_code}, and:\n{block.output}\n"
                    f"--- the command has exit code {exit_code}, and:\n{output}"
                )
            time.sleep(0.5)

    def edit(self, diff: str) -> None:
        """Applies a block `diff`, whose first line names the file and the machines. New keys go before all sections."""
        head, *changes = diff.splitlines()
        target = re.fullmatch(r"# /(\S+) on (.*node-\d.*)", head)
        if not target:
            raise CheckError(f"cannot find a file and machines in: {head}")
        for machine in re.findall(r"node-\d", target[2]):
            file = self.folder / machine / target[1]
            lines = file.read_text().splitlines()
            for change in changes:
                line = self.translate(change[1:], machine)
                if change.startswith("+"):
                    lines.insert(0, line)
                elif change.startswith("-") and line in lines:
                    lines.remove(line)
                else:
                    raise CheckError(f"cannot apply `{change}` on {machine}")
            file.write_text("\n".join(lines) + "\n")

    def run(self, command: str) -> str:
        """Runs a command of an incident, which must succeed."""
        exit_code, output = self.execute(command, {"CASTY_TOKEN_FILE": str(self.desk / "incident.token")})
        if exit_code != 0:
            raise CheckError(f"`{command}` has exit code {exit_code}:\n{output}")
        return output

    def expect_failure(self, command: str, text: str) -> None:
        """Runs a command of an incident, which must fail with this text."""
        output = self.run(f"! {command}")
        if text not in output:
            raise CheckError(f"`{command}` has failed without `{text}`:\n{output}")

    def start(self, *machines: str) -> None:
        """Starts these nodes, and waits until the cluster is healthy."""
        for machine in machines:
            self.run(f"ssh {machine} systemctl start --no-block shop")
        self.run("casty status --wait 2m")

    def kill(self, *machines: str) -> None:
        for machine in machines:
            self.run(f"ssh {machine} systemctl kill shop")

    def lose(self, *machines: str) -> None:
        """Kills these nodes, and deletes their data."""
        self.kill(*machines)
        for machine in machines:
            shutil.rmtree(self.folder / machine / "var/lib/shop")

    def call(
        self, path: str, body: dict[str, object] | None = None, machine: str = "node-1", of: str = "account"
    ) -> object:
        """Calls an entity: with a body as a POST, and otherwise as a GET."""
        url = self.translate(f"http://{machine}.example.org:8080/{of}/{path}")
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(url, data, {"Content-Type": "application/json"})
        with HTTP.open(request, timeout=TIMEOUT) as response:
            return json.loads(response.read() or "null")

    def expect_balance(self, account: str, cents: int, machine: str = "node-1") -> None:
        balance = self.call(f"{account}/balance", machine=machine)
        if balance != cents:
            raise CheckError(f"{account} has {balance} cents instead of {cents}")

    def last_log_lines(self) -> str:
        logs = sorted(self.folder.glob("node-*/log"))
        return "\n".join(launcher.log_tail(log) for log in logs)

    def close(self) -> None:
        for machine in MACHINES:
            # A node can end by itself just before the signal.
            with contextlib.suppress(CheckError):
                self.kill(machine)
        self.database.close()
