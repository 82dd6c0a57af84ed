"""Runs processes of a service on this machine."""

import json
import os
import secrets
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

from launcher import TIMEOUT_SECONDS, Process, free_address, wait_until

TOKEN = secrets.token_hex(16)


@dataclass
class Node:
    name: str
    command: list[str]
    settings: dict[str, str]
    log: Path
    cleanup: ExitStack = field(default_factory=ExitStack)
    process: Process | None = None

    @property
    def address(self) -> str:
        return self.settings["CASTY_HTTP_API"]

    def start(self) -> None:
        self.process = self.cleanup.enter_context(Process(self.command, self.log, env=os.environ | self.settings))

    def stop(self) -> None:
        """Sends SIGTERM, and waits until the node has shut down."""
        assert self.process is not None
        self.process.terminate()
        assert self.process.wait(TIMEOUT_SECONDS) == 0, f"{self.name} has not shut down gracefully"

    def kill(self) -> None:
        """Sends SIGKILL, and waits for the end of the process."""
        self.cleanup.close()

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


@contextmanager
def cluster(program: Path, size: int, *arguments: str) -> Iterator[list[Node]]:
    """Starts a cluster, and kills it at the end. After an exception, prints the end of each log."""
    addresses = [free_address() for _ in range(size)]
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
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
                "CASTY_HTTP_API": free_address(),
                "CASTY_HTTP_ADMIN": free_address(),
                "CASTY_HTTP_TOKENS_FILE": str(tokens),
            }
            if size > 1:
                settings["CASTY_SEEDS"] = ",".join(addresses)
            nodes.append(Node(name, [str(program), *arguments], settings, Path(folder, f"{name}.log")))

        for node in nodes:
            stack.enter_context(node.cleanup)
            node.start()
        healthy_report(nodes)
        yield nodes
