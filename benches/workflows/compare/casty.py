"""Runs nodes of casty, with disks and the settings in `src/cluster.rs`."""

from pathlib import Path

from launcher import Process, free_address

from cgroup import MemoryLimit
from system import FILL_SECONDS, START_SECONDS, Load, ProcessError, System, ask, receive


class Casty(System):
    is_peer = False

    def start(self, program: Path, nodes: int, *, embedded: bool = False) -> None:
        """Starts a new cluster. Embedded callers share the process of the first node, and others have a client."""
        self._program = program
        self._addresses = [self.site.new_address() for _ in range(nodes)]
        self.nodes = [self._spawn_node(number) for number in range(nodes)]
        for node in self.nodes:
            receive(node, START_SECONDS)
        if embedded:
            self.callers = self.nodes[0]
        else:
            self.start_callers([program, "client", ",".join(self._addresses)])

    def add_node(self) -> None:
        self._addresses.append(self.site.new_address())
        self.nodes.append(self._spawn_node(len(self.nodes)))
        receive(self.nodes[-1], START_SECONDS)

    def restart_node(self, number: int) -> None:
        """Shuts a node down, starts it again, and waits until it is ready."""
        _end(self.nodes[number])
        self.nodes[number] = self._spawn_node(number)
        receive(self.nodes[number], START_SECONDS)

    def _spawn_node(self, number: int) -> Process:
        command = [self._program, "node", self.folder / str(number), number, ",".join(self._addresses)]
        return self.spawn([*self.site.prefix(), *command], talks=True)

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
            _end(process)

    def fill(self, load: Load) -> None:
        """Calls each target once."""
        ask(self.callers, load.line("each"), FILL_SECONDS)

    def groups(self) -> int:
        return int(ask(self.nodes[0], "groups")["groups"])

    def log_entries(self) -> int:
        return int(ask(self.nodes[0], "groups")["entries"])

    def compact_logs(self) -> None:
        ask(self.nodes[0], "compact")


def _end(process: Process) -> None:
    """Closes the input of a process, and waits until it has stopped in order."""
    process.communicate(timeout=START_SECONDS)
    if process.returncode != 0:
        raise ProcessError(f"{process.args!r} has ended with the status {process.returncode}")
