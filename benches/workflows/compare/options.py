"""Parses the command line."""

import argparse
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Options:
    parts: list[str]
    program: Path
    rounds: int
    seconds: float
    warm_up: float
    memory: int
    store: Path | None
    cgroup: Path | None


def parse(parts: Collection[str]) -> Options:
    parser = argparse.ArgumentParser(prog="run", description="Measures casty beside its peers.")
    add = parser.add_argument
    add("parts", nargs="*", metavar="PART", help=f"some of {', '.join(parts)}")
    add("--program", type=_absolute, required=True, help=argparse.SUPPRESS)
    add("--rounds", type=int, default=3, help="rounds of each figure (%(default)s)")
    add("--seconds", type=float, default=1.5, help="length of a round (%(default)s)")
    add("--warm-up", type=float, default=15, help="seconds of workflows before a peer is measured (%(default)s)")
    add("--memory", type=int, default=500, help="MB that the node of the large store may use (%(default)s)")
    add("--store", type=_absolute, help="folder that keeps the large store for later runs")
    add("--cgroup", type=_absolute, help="folder of the cgroup below which the limit is made (that of this process)")
    options = Options(**vars(parser.parse_args()))
    for part in options.parts:
        if part not in parts:
            parser.error(f"there is no part `{part}`; choose from {', '.join(parts)}")
    if min(options.rounds, options.seconds, options.warm_up, options.memory) <= 0:
        parser.error("numbers must be above 0")
    if "fill" in options.parts and options.store is None:
        parser.error("`fill` needs --store")
    return options


def _absolute(path: str) -> Path:
    return Path(path).resolve()
