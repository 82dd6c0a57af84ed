"""Measures one node whose state is ten times as large as the memory that it may use."""

import math
import os
import sys
import tempfile
import time
from pathlib import Path

import rounds
import tables
import usage
from casty import Casty
from cgroup import MemoryLimit, own_cgroup
from options import Options
from system import Load

DOCUMENT_BYTES = 3_000
TIMES_THE_MEMORY = 10
# So few documents stay in memory.
FEW = 1_000
IDLE_SECONDS = 5
# An idle node writes less than this in that time.
IDLE_BYTES = 1_000_000
GET = f"get:{DOCUMENT_BYTES}"
PUT = f"put:{DOCUMENT_BYTES}"


class Store:
    """The data folder for a size of memory."""

    def __init__(self, parent: Path, options: Options) -> None:
        self._program = options.program
        self.memory = options.memory * 1_000_000
        self.documents = math.ceil(self.memory * TIMES_THE_MEMORY / DOCUMENT_BYTES)
        self.folder = parent / f"{self.documents}-documents"

    def fill(self) -> None:
        """Writes all documents, unless an earlier run has. The node has no limit meanwhile."""
        mark = self.folder.with_suffix(".filled")
        if mark.exists():
            return
        print(f"filling {self.folder}", file=sys.stderr)
        with Casty("casty") as casty:
            casty.open(self._program, self.folder, self.memory)
            casty.fill(Load(PUT, 256, self.documents))
            _wait_for_separation(casty)
            casty.shut_down()
        mark.touch()

    def evict(self) -> None:
        """Drops the files from the page cache. Pages that another process has cached would not count for the limit."""
        for path in self.files():
            with path.open("rb") as file:
                os.fsync(file.fileno())
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def files(self) -> list[Path]:
        return [path for path in self.folder.rglob("*") if path.is_file()]


def fill(options: Options) -> None:
    assert options.store
    Store(options.store, options).fill()


def report(options: Options) -> None:
    with tempfile.TemporaryDirectory(prefix="casty-bench-") as temporary:
        store = Store(options.store or Path(temporary), options)
        try:
            limit = MemoryLimit(options.cgroup or own_cgroup(), store.memory)
        except OSError as error:
            print(f"The large store is left out, because no memory cgroup can be made ({error}). See --cgroup.\n")
            return
        with limit, Casty("casty") as casty:
            store.fill()
            store.evict()
            casty.open(options.program, store.folder, store.memory, limit)
            _show_reads_of_start(casty)
            _measure(casty, store, options)
            casty.shut_down()


def _wait_for_separation(casty: Casty) -> None:
    """Waits until the node has separated the rows of its split groups, which would otherwise fall into the rounds."""
    while True:
        before = usage.bytes_passed_to_writes(casty.pids())
        time.sleep(IDLE_SECONDS)
        if usage.bytes_passed_to_writes(casty.pids()) - before < IDLE_BYTES:
            return


def _show_reads_of_start(casty: Casty) -> None:
    time.sleep(IDLE_SECONDS)
    read = usage.bytes_read(casty.pids())
    print(f"In its start and {IDLE_SECONDS} idle seconds, the node has read {read / 1e6:.0f} MB.\n")


def _measure(casty: Casty, store: Store, options: Options) -> None:
    # Each load has the length of its rounds. Writes take longer ones, so that each includes several flushes of rows.
    loads = {
        "reads of all, 64 callers": (Load(GET, 64, store.documents), options.seconds * 2),
        "reads of all, 1 caller": (Load(GET, 1, store.documents), options.seconds),
        f"reads of {FEW:,}, 64 callers": (Load(GET, 64, FEW), options.seconds),
        f"writes to {FEW:,}, 64 callers": (Load(PUT, 64, FEW), options.seconds),
        "writes to all, 64 callers": (Load(PUT, 64, store.documents), options.seconds * 5),
    }
    rows = {}
    for name, (load, seconds) in loads.items():
        # The caches fill in a round that does not count.
        casty.run(load, seconds)
        figures = rounds.measure([casty], load, options.rounds, seconds)[casty]
        others = [figures.median_ms, figures.p99_ms, figures.kb_read, figures.kb_written]
        rows[name] = [tables.number(figures.rate), tables.spread(figures), *map(tables.number, others)]
    caption = f"{store.documents:,} entities of {DOCUMENT_BYTES:,} bytes on a node that may use {options.memory} MB"
    tables.show(caption, ["Calls/s", "Rounds", "Median ms", "99th percentile", "KB read", "KB written"], rows)
    disk = sum(path.stat().st_blocks * 512 for path in store.files()) / 1e9
    resident = usage.resident_bytes([casty.nodes[0].pid]) / 1e6
    print(f"At the end, the files take {disk:.1f} GB, and {resident:.0f} MB are resident. Groups: {casty.groups()}.\n")
