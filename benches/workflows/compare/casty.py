"""Runs nodes of casty, with disks and the settings in `src/cluster.rs`."""

from pathlib import Path

from launcher import free_address

from cgroup import MemoryLimit
from system import FILL_SECONDS, START_SECONDS, Load, ProcessError, System, ask, receive


class Casty(System):
    is_peer = False

    def start(self, program: Path, nodes: int, *, embedded: bool = False) -> None:
        """Starts a new cluster. Embedded callers share the process of the first node, and others have a client."""
        addresses = ",".join(free_address() for _ in range(nodes))
        self.nodes = [
            self.spawn([program, "node", self.folder / str(number), number, addresses], talks=True)
            for number in range(nodes)
        ]
        for node in self.nodes:
            receive(node, START_SECONDS)
        if embedded:
            self.callers = self.nodes[0]
        else:
            self.start_callers([program, "client", addresses])

    def open(self, program: Path, data: Path, memory: int, limit: MemoryLimit | None = None) -> None:
        """Starts one node on a folder that may have data, with the settings for this many bytes of memory."""
        self.data = data
        address = free_address()
        prefix = limit.prefix() if limit else []
        self.nodes = [self.spawn([*prefix, program, "node", data, 0, address, memory], talks=True)]
        receive(self.nodes[0], START_SECONDS)
        self.start_callers([program, "client", address])

    def shut_down(self) -> None:
        """Stops in order, so that the next start has no file to repair."""
        for process in [self.callers, *self.nodes]:
            process.communicate(timeout=START_SECONDS)
            if process.returncode != 0:
                raise ProcessError(f"{process.args!r} has ended with the status {process.returncode}")

    def fill(self, load: Load) -> None:
        """Calls each target once."""
        ask(self.callers, f"{load.work} {load.callers} {load.targets} each", FILL_SECONDS)

    def groups(self) -> int:
        return int(ask(self.nodes[0], "groups")["groups"])

    def log_entries(self) -> int:
        return int(ask(self.nodes[0], "groups")["entries"])
