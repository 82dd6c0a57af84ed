"""Starts and stops the processes of one measured system, and talks to its callers."""

import json
import os
import select
import signal
import sys
import tempfile
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from launcher import Process, log_tail, retry

import network
from sites import LOOPBACK, Site

BENCH = Path(__file__).resolve().parent.parent
PEERS = BENCH / "peers"
CONDA = BENCH / "target/conda/bin"

# The number of accounts, and that of customers.
TARGETS = 4096
START_SECONDS = 120
ANSWER_SECONDS = 180
FILL_SECONDS = 3600


class ProcessError(Exception):
    """A process has failed, or does not answer."""


@dataclass(frozen=True)
class Load:
    """The calls of a round. `src/round.rs` has the kinds of work."""

    work: str
    callers: int
    targets: int = TARGETS
    # The calls that arrive in a second, and wait for a free caller. Without it, each caller makes one after the other.
    rate: int | None = None

    def line(self, length: float | str) -> str:
        words = [self.work, self.callers, self.targets, length, self.rate]
        return " ".join(str(word) for word in words if word is not None)


class System:
    """Owns a temporary folder and processes. On leaving, it stops them, and shows their log after a failure."""

    is_peer = True
    # The process that answers rounds.
    callers: Process

    def __init__(self, name: str, site: Site = LOOPBACK) -> None:
        self.name = name
        self.site = site
        self._processes: list[Process] = []
        self._cleanup = ExitStack()
        folder = tempfile.TemporaryDirectory(prefix="casty-bench-", dir=site.data_folder())
        self.folder = Path(self._cleanup.enter_context(folder))
        self.data = self.folder
        # PostgreSQL may run as another user.
        self.folder.chmod(0o711)
        self._log = self.folder / "log"
        self._log.touch()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        with self._cleanup:
            if isinstance(error, Exception):
                print(f"The log of {self.name} ends with:\n{log_tail(self._log)}", file=sys.stderr)

    def spawn(
        self,
        command: Sequence[object],
        *,
        env: dict[str, str] | None = None,
        user: int | None = None,
        talks: bool = False,
        stop: signal.Signals = signal.SIGKILL,
    ) -> Process:
        """Starts a process. This is the only place that runs a program of a peer."""
        if self.is_peer:
            network.require_isolation(str(command[0]))
        # The user's variables and configuration files could change a setting.
        variables = {"PATH": os.defpath, "HOME": str(self.folder), "DO_NOT_TRACK": "1"}
        variables |= self.site.variables() | (env or {})
        process = Process(
            command, self._log, env=variables, cwd=self.folder, user=user, pipe_stdout=talks, stop_signal=stop
        )
        self._processes.append(process)
        self._cleanup.enter_context(process)
        return process

    def execute(self, command: Sequence[object], *, user: int | None = None) -> None:
        """Runs a command to its end."""
        status = self.spawn(command, user=user).wait(START_SECONDS)
        if status != 0:
            raise ProcessError(f"{command[0]} has ended with the status {status}")

    def start_callers(self, command: Sequence[object], env: dict[str, str] | None = None) -> None:
        self.callers = self.spawn(command, env=env, talks=True)
        receive(self.callers, START_SECONDS)

    def pids(self) -> list[int]:
        return [process.pid for process in self._processes if process.poll() is None]

    def run(self, load: Load, seconds: float) -> dict[str, float]:
        """Calls random targets for this time, and returns the figures of the callers."""
        return ask(self.callers, load.line(seconds), seconds + ANSWER_SECONDS)


def ask(process: Process, line: str, timeout: float = ANSWER_SECONDS) -> dict[str, float]:
    print(line, file=process.stdin, flush=True)
    return receive(process, timeout)


def receive(process: Process, timeout: float) -> dict[str, float]:
    """Reads one line of JSON."""
    assert process.stdout
    if not select.select([process.stdout], [], [], timeout)[0]:
        raise ProcessError(f"{process.args!r} has not answered within {timeout} s")
    line = process.stdout.readline()
    if not line:
        raise ProcessError(f"{process.args!r} has ended with the status {process.wait()}")
    return dict(json.loads(line))


def once_started(attempt: Callable[[], None]) -> None:
    """Repeats a request to a starting server until it succeeds."""
    retry(attempt, (OSError, ProcessError), START_SECONDS)
