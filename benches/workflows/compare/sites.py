"""Where the servers of a system run: on loopback, or like servers in different zones."""

from dataclasses import dataclass
from pathlib import Path

from launcher import free_port


@dataclass(frozen=True)
class Site:
    # Servers listen on one host, and others reach them at another.
    listen_host: str = "127.0.0.1"
    host: str = "127.0.0.1"
    # The folder with `ca.pem`, `server.pem` and `server.key`. Without it, nothing is encrypted.
    certificates: Path | None = None
    # If this is set, the files are in memory, and each sync takes this long.
    sync_ms: int | None = None

    def new_address(self) -> str:
        return f"{self.host}:{free_port()}"

    def data_folder(self) -> str | None:
        """Returns the parent of the servers' folders, or `None` for the folder for temporary files."""
        return "/dev/shm" if self.sync_ms else None

    def variables(self) -> dict[str, str]:
        """Returns the variables that `src/site.rs` reads."""
        if self.certificates is None:
            return {}
        return {"BENCH_CERTIFICATES": str(self.certificates), "BENCH_LISTEN_HOST": self.listen_host}

    def prefix(self) -> list[str]:
        """Returns the words that run the command after them with slow syncs. No other system call is stopped."""
        if self.sync_ms is None:
            return []
        syncs = "fsync,fdatasync"
        # As a daemon, strace leaves the server its process id, and with it its signals and its exit status.
        tracer = ["strace", "--daemonize", "--follow-forks", "--seccomp-bpf", "--quiet=all", "--output=/dev/null"]
        return [*tracer, f"--trace={syncs}", f"--inject={syncs}:delay_exit={self.sync_ms}ms"]


LOOPBACK = Site()
