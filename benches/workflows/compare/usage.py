"""Reads what processes and their descendants have used."""

import functools
import glob
import math
import os
import re
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

SECTOR_BYTES = 512
COUNT_SYNCS = ["perf", "stat", "-x,", "-e", "syscalls:sys_enter_fdatasync,syscalls:sys_enter_fsync"]


def processor_seconds(pids: list[int]) -> float:
    ticks = 0
    for pid in _with_descendants(pids):
        after_name = _read(f"/proc/{pid}/stat").rpartition(")")[2].split()
        # The user and system time of the process, and of its children that have ended.
        ticks += sum(map(int, after_name[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")


def bytes_written(folder: Path) -> float:
    """Asks the folder's disk. The count of a process includes each changed folio whole, which can have megabytes."""
    device = folder.stat().st_dev
    fields = _read(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").split()
    if not fields:
        # The file system has no single disk.
        return math.nan
    return int(fields[6]) * SECTOR_BYTES


def bytes_read(pids: list[int]) -> int:
    """Counts only the reads that the page cache has not answered."""
    return _sum(pids, "io", "read_bytes")


def bytes_passed_to_writes(pids: list[int]) -> int:
    """Counts the arguments of system calls, so the writes of other processes don't matter."""
    return _sum(pids, "io", "wchar")


def resident_bytes(pids: list[int]) -> int:
    """Counts a shared page in equal parts for the processes that map it."""
    return _sum(pids, "smaps_rollup", "Pss") * 1024


@functools.cache
def can_count_syncs() -> bool:
    if shutil.which("perf") is None:
        return False
    return subprocess.run([*COUNT_SYNCS, "true"], check=False, capture_output=True).returncode == 0


def syncs_of_a_call(pids: list[int], make_calls: Callable[[], int]) -> float:
    """Divides the syncs during `make_calls` by the number that it returns."""
    command = [*COUNT_SYNCS, "-p", ",".join(map(str, _with_descendants(pids))), "--", "sh", "-c", "echo; cat"]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as perf:
        assert perf.stdout
        # perf counts from the shell's empty line until the end of the shell's input.
        perf.stdout.readline()
        calls = make_calls()
        report = perf.communicate()[1]
    counts = re.findall(r"^(\d+),,syscalls:", report, re.MULTILINE)
    if not counts:
        # perf gives up if a thread ends while it attaches.
        return math.nan
    return sum(map(int, counts)) / calls


def _sum(pids: list[int], file: str, field: str) -> int:
    text = "".join(_read(f"/proc/{pid}/{file}") for pid in _with_descendants(pids))
    return sum(map(int, re.findall(rf"^{field}:\s+(\d+)", text, re.MULTILINE)))


def _with_descendants(pids: list[int]) -> list[int]:
    found = list(pids)
    for pid in pids:
        for path in glob.glob(f"/proc/{pid}/task/*/children"):
            found += _with_descendants([int(child) for child in _read(path).split()])
    return found


def _read(path: str) -> str:
    try:
        return Path(path).read_text()
    except (FileNotFoundError, ProcessLookupError):
        # The process or thread has ended meanwhile.
        return ""
