"""The PostgreSQL server of a runbook. It has no port, and clients reach it through a socket in its folder."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from pages import CheckError

NOBODY = 65534


def programs() -> Path:
    """Returns the folder of the server's programs. Debian keeps them out of the path."""
    initdb = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
    if not initdb:
        raise CheckError("cannot find `initdb`; install PostgreSQL")
    return Path(initdb).parent


def without_root(folder: Path) -> list[str]:
    """Returns the start of a command whose user owns the folder. The server refuses to run as root."""
    if os.geteuid() != 0:
        return []
    try:
        os.chown(folder, NOBODY, NOBODY)
    except OSError:
        # The namespace of the check has only one user, who gets another number in a nested one.
        return ["unshare", "--user", f"--map-user={NOBODY}", f"--map-group={NOBODY}"]
    return ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"]


class Database:
    """A server that trusts each user. Its superuser is `postgres`."""

    def __init__(self) -> None:
        self.folder = Path(tempfile.mkdtemp())
        self.prefix = without_root(self.folder)

    def run(self, program: str, *arguments: str) -> None:
        command = [*self.prefix, str(programs() / program), "--pgdata=data", *arguments]
        variables = {"PATH": os.environ["PATH"]}
        ran = subprocess.run(command, cwd=self.folder, env=variables, capture_output=True, text=True, check=False)
        if ran.returncode != 0:
            raise CheckError(f"`{program}` has failed:\n{ran.stdout}{ran.stderr}")

    def start(self) -> None:
        if not (self.folder / "data").exists():
            self.run("initdb", "--username=postgres", "--auth=trust", "--encoding=UTF8", "--locale=C", "--no-sync")
        self.run("pg_ctl", "--log=log", f"--options=-h '' -k '{self.folder}' -F", "start")

    def kill(self) -> None:
        self.run("pg_ctl", "--mode=immediate", "stop")

    def close(self) -> None:
        if (self.folder / "data/postmaster.pid").exists():
            self.kill()
        shutil.rmtree(self.folder)
