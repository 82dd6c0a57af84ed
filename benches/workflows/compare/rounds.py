"""Measures systems in alternating rounds, so that a change in the speed of the machine affects all of them."""

import os
import statistics
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass

import usage
from system import Load, System

# Systems are calm when they use less than this share of a core during one look.
CALM_SHARE = 0.25
LOOK_SECONDS = 0.1
SETTLE_SECONDS = 5


@dataclass(frozen=True)
class Figures:
    """Medians of rounds. The processor time and the bytes are those of one call, in all processes of the system."""

    rate: float
    lowest_rate: float
    highest_rate: float
    median_ms: float
    p99_ms: float
    processor_ms: float
    kb_read: float
    kb_written: float


def measure(systems: Sequence[System], load: Load, rounds: int, seconds: float) -> dict[System, Figures]:
    print(f"measuring {load}", file=sys.stderr)
    # Earlier writes would reach the disk during a round.
    os.sync()
    samples: dict[System, list[dict[str, float]]] = {system: [] for system in systems}
    for number in range(rounds):
        first = number % len(systems)
        for system in [*systems[first:], *systems[:first]]:
            samples[system].append(_sample(system, load, seconds))
    return {system: _summarise(samples[system]) for system in systems}


def run_and_settle(system: System, load: Load, seconds: float) -> dict[str, float]:
    """Also waits for the work that the system does after its answers, which would slow down the next system."""
    answer = system.run(load, seconds)
    deadline = time.monotonic() + SETTLE_SECONDS
    while time.monotonic() < deadline:
        before = usage.processor_seconds(system.pids())
        time.sleep(LOOK_SECONDS)
        if usage.processor_seconds(system.pids()) - before < CALM_SHARE * LOOK_SECONDS:
            break
    return answer


def _sample(system: System, load: Load, seconds: float) -> dict[str, float]:
    before = _totals(system)
    answer = run_and_settle(system, load, seconds)
    sample = {name: (total - before[name]) / answer["calls"] for name, total in _totals(system).items()}
    sample.update(rate=answer["calls"] / answer["seconds"], median_ms=answer["median_ms"], p99_ms=answer["p99_ms"])
    return sample


def _totals(system: System) -> dict[str, float]:
    pids = system.pids()
    return {
        "processor_ms": usage.processor_seconds(pids) * 1e3,
        "kb_read": usage.bytes_read(pids) / 1e3,
        "kb_written": usage.bytes_written(system.data) / 1e3,
    }


def _summarise(samples: list[dict[str, float]]) -> Figures:
    medians = {name: statistics.median(sample[name] for sample in samples) for name in samples[0]}
    rates = [sample["rate"] for sample in samples]
    return Figures(lowest_rate=min(rates), highest_rate=max(rates), **medians)
