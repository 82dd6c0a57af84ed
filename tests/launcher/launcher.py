"""Starts and stops the node processes of tests and benches. Put this directory in PYTHONPATH and MYPYPATH."""

import errno
import random
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from types import TracebackType

TIMEOUT_SECONDS = 120
LOG_LINES = 20

# This range is below the ephemeral ports, so an outgoing connection cannot take the port of a stopped server. The
# random start separates programs that run at the same time.
_ports = iter(range(random.randrange(20_000, 30_000), 32_000))


class Process(subprocess.Popen[str]):
    """A running program. Leaving its `with` block stops it, and prints the end of its log after an exception."""

    def __init__(
        self,
        command: Sequence[object],
        log: Path,
        *,
        env: Mapping[str, str] | None = None,
        cwd: Path | None = None,
        user: int | None = None,
        pipe_stdout: bool = False,
        stop_signal: signal.Signals = signal.SIGKILL,
    ) -> None:
        """Starts a command, and appends its output to `log`. With `pipe_stdout`, the log gets only standard error."""
        self._log = log
        self._stop_signal = stop_signal
        with log.open("a") as file:
            super().__init__(
                [str(word) for word in command],
                env=env,
                cwd=cwd,
                user=user,
                group=user,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE if pipe_stdout else file,
                stderr=file,
                text=True,
            )

    def stop(self) -> None:
        """Sends the stop signal unless the process has exited, and waits until it has."""
        self.send_signal(self._stop_signal)
        self.wait()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()
        if isinstance(error, Exception):
            print(log_tail(self._log), file=sys.stderr)
        super().__exit__(kind, error, trace)


def log_tail(log: Path) -> str:
    """Returns the last lines of a log, below its path."""
    lines = log.read_text(errors="replace").splitlines()
    return "\n".join([f"--- {log}", *lines[-LOG_LINES:]])


def free_port() -> int:
    """Returns a port that is free on loopback, and that this process has not been given before."""
    for port in _ports:
        try:
            socket.create_server(("127.0.0.1", port)).close()
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
        else:
            return port
    raise OSError(errno.EADDRINUSE, "no free port is left")


def free_address() -> str:
    return f"127.0.0.1:{free_port()}"


def retry(attempt: Callable[[], object], errors: tuple[type[Exception], ...], seconds: float = TIMEOUT_SECONDS) -> None:
    """Repeats an attempt while it raises one of these errors. Raises the last one when the time is up."""
    deadline = time.monotonic() + seconds
    pause = 0.05
    while True:
        try:
            attempt()
            return
        except errors:
            if time.monotonic() > deadline:
                raise

        time.sleep(pause)
        # Some attempts run a program, which takes CPU time from the nodes.
        pause = min(2 * pause, 0.3)


class ConditionTimeoutError(TimeoutError):
    """A condition did not become true in time."""


def wait_until(what: str, condition: Callable[[], bool], seconds: float = TIMEOUT_SECONDS) -> None:
    """Polls a condition until it is true. An exception in the condition ends the wait."""

    def check() -> None:
        if not condition():
            raise ConditionTimeoutError(f"timed out after {seconds} s of waiting until {what}")

    retry(check, (ConditionTimeoutError,), seconds)
