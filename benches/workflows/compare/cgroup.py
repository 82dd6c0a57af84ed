"""Limits the memory of a process, together with the page cache of its files."""

import os
from pathlib import Path
from typing import Self


def own_cgroup() -> Path:
    """Returns the folder of this process's memory cgroup. A cgroup below it stays within all present limits."""
    paths = {}
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controller, path = line.split(":", 2)
        paths[controller] = path
    if "memory" in paths:
        return Path(f"/sys/fs/cgroup/memory{paths['memory']}")
    return Path(f"/sys/fs/cgroup{paths.get('', '')}")


class MemoryLimit:
    """A new cgroup without swap, which is removed on leaving. Raises `OSError` if the parent allows none."""

    def __init__(self, parent: Path, limit: int) -> None:
        self._folder = parent / f"casty-bench-{os.getpid()}"
        self._folder.mkdir()
        if (self._folder / "memory.max").exists():
            settings = {"memory.max": limit, "memory.swap.max": 0}
        else:
            settings = {"memory.limit_in_bytes": limit, "memory.swappiness": 0}
        try:
            for name, value in settings.items():
                # This mode creates no file, so an ordinary folder cannot pass for a cgroup.
                with (self._folder / name).open("r+") as file:
                    file.write(str(value))
        except OSError:
            self._folder.rmdir()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._folder.rmdir()

    def prefix(self) -> list[str]:
        """Returns the words that run the command after them in this cgroup."""
        return ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(self._folder / "cgroup.procs")]
