"""Measures workflows on casty, Restate, DBOS and Temporal."""

import math
from contextlib import ExitStack

import network
import peers
import rounds
import tables
import usage
from casty import Casty
from options import Options
from system import Load, System

WORKS = {"3 steps": "steps:3", "10 steps": "steps:10", "a transfer": "transfer"}
PEERS = {"Restate": peers.start_restate, "DBOS": peers.start_dbos, "Temporal": peers.start_temporal}
MANY_CALLERS = 64


def report(options: Options) -> None:
    with ExitStack() as stack:
        systems = _start(stack, options)
        for system in systems:
            # The peers need longer, because JavaScript is compiled while it runs.
            seconds = options.warm_up if system.is_peer else options.warm_up / 4
            for work in ["transfer", "steps:3"]:
                rounds.run_and_settle(system, Load(work, MANY_CALLERS), seconds / 2)

        alone = _measure(systems, 1, options)
        tables.show_times("Median milliseconds of a workflow with one caller", alone, systems[0])
        many = _measure(systems, MANY_CALLERS, options)
        tables.show_rates(f"Workflows in a second with {MANY_CALLERS} callers", many, systems[0])
        _show_costs(many["3 steps"], options.seconds)


def _start(stack: ExitStack, options: Options) -> list[System]:
    systems: list[System] = []
    for name, nodes, embedded in [("casty", 1, False), ("casty, embedded", 1, True), ("casty, three nodes", 3, False)]:
        casty = stack.enter_context(Casty(name))
        casty.start(options.program, nodes, embedded=embedded)
        systems.append(casty)
    if network.is_isolated():
        for name, start in PEERS.items():
            peer = stack.enter_context(System(name))
            start(peer)
            systems.append(peer)
    return systems


def _measure(systems: list[System], callers: int, options: Options) -> tables.Columns:
    return {
        heading: rounds.measure(systems, Load(work, callers), options.rounds, options.seconds)
        for heading, work in WORKS.items()
    }


def _show_costs(column: dict[System, rounds.Figures], seconds: float) -> None:
    rows = {}
    for system, figures in column.items():
        memory = usage.resident_bytes(system.pids()) / 1e6
        costs = [_syncs(system, seconds), figures.processor_ms, figures.kb_written, memory]
        rows[system.name] = [tables.number(cost) for cost in costs]
    caption = f"The costs of three steps. Syncs are counted with one caller, and the next two with {MANY_CALLERS}"
    tables.show(caption, ["Syncs", "Processor ms", "KB written", "Resident MB at the end"], rows)


def _syncs(system: System, seconds: float) -> float:
    """Counts in a round of its own, because the counting slows down all system calls."""
    if not usage.can_count_syncs():
        return math.nan
    load = Load("steps:3", 1)
    return usage.syncs_of_a_call(system.pids(), lambda: int(rounds.run_and_settle(system, load, seconds)["calls"]))
