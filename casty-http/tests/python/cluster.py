"""Runs processes of a service on this machine."""

import json
import os
import secrets
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

PATIENCE_SECONDS = 120
TOKEN = secrets.token_hex(16)


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {PATIENCE_SECONDS} s until {what}")
        time.sleep(0.05)


@dataclass
class Node:
    name: str
    command: list[str]
    settings: dict[str, str]
    log: Path
    process: subprocess.Popen[bytes] | None = None

    @property
    def address(self) -> str:
        return self.settings["CASTY_HTTP_API"]

    def start(self) -> None:
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(self.command, env=os.environ | self.settings, stdout=log, stderr=log)

    def kill(self) -> None:
        """Sends SIGKILL, and waits for the end of the process."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()

    def ask_admin(self, path: str) -> bytes | None:
        """Returns the body of a 200."""
        if self.process is None or self.process.poll() is not None:
            raise RuntimeError(f"{self.name} has ended")
        try:
            with closing(HTTPConnection(self.settings["CASTY_HTTP_ADMIN"], timeout=10)) as connection:
                connection.request("GET", path, headers={"Authorization": f"Bearer {TOKEN}"})
                response = connection.getresponse()
                return response.read() if response.status == 200 else None
        except (OSError, HTTPException):
            return None


def healthy_report(nodes: list[Node]) -> dict[str, Any]:
    """Waits until all nodes are ready and the cluster is healthy, and returns its report."""
    report: dict[str, Any] = {}

    def is_healthy() -> bool:
        if all(node.ask_admin("/readyz") is not None for node in nodes):
            report.update(json.loads(nodes[0].ask_admin("/api/v1/cluster") or "{}"))
        return bool(report) and report["health"]["status"] == "ok"

    wait_until("the cluster is healthy", is_healthy)
    return report


def free_addresses(count: int) -> list[str]:
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]


@contextmanager
def cluster(program: Path, size: int, *arguments: str) -> Iterator[list[Node]]:
    """Starts a cluster, and kills it at the end. After an exception, prints the end of each log."""
    addresses = free_addresses(3 * size)
    with tempfile.TemporaryDirectory() as folder:
        tokens = Path(folder, "tokens")
        tokens.write_text(f"test view {TOKEN}")
        nodes = []
        for number in range(size):
            name = f"node-{number + 1}"
            settings = {
                "CASTY_NODE_ID": name,
                "CASTY_BIND": addresses[number],
                "CASTY_TLS_INSECURE": "true",
                "CASTY_EXPECTED_SIZE": str(size),
                "CASTY_DATA_DIR": str(Path(folder, name)),
                "CASTY_HTTP_API": addresses[size + number],
                "CASTY_HTTP_ADMIN": addresses[2 * size + number],
                "CASTY_HTTP_TOKENS_FILE": str(tokens),
            }
            if size > 1:
                settings["CASTY_SEEDS"] = ",".join(addresses[:size])
            nodes.append(Node(name, [str(program), *arguments], settings, Path(folder, f"{name}.log")))
        try:
            for node in nodes:
                node.start()
            healthy_report(nodes)
            yield nodes
        except Exception:
            for node in nodes:
                if node.log.exists():
                    print(f"-- {node.name}", *node.log.read_text().splitlines()[-20:], sep="\n")
            raise
        finally:
            for node in nodes:
                node.kill()
