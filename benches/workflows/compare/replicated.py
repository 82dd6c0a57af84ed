"""Measures writes and look-ups on three nodes of casty, and on PostgreSQL with two standbys."""

from contextlib import ExitStack

import network
import rounds
import tables
from casty import Casty
from options import Options
from postgres import Database
from system import Load, System


def report_writes(options: Options) -> None:
    _report(options, "Durable writes in a second", fill="write", work="write", callers=[1, 4, 16])


def report_lookups(options: Options) -> None:
    _report(options, "Look-ups in a second", fill="order", work="lookup", callers=[1, 16, 256])


def _report(options: Options, caption: str, *, fill: str, work: str, callers: list[int]) -> None:
    with ExitStack() as stack:
        casty = stack.enter_context(Casty("casty"))
        casty.start(options.program, nodes=3)
        casty.fill(Load(fill, 256))
        systems: list[System] = [casty]
        if network.is_isolated():
            postgres = stack.enter_context(System("PostgreSQL"))
            postgres.start_callers([options.program, "postgres", Database(postgres, standbys=2).address])
            systems.append(postgres)

        columns = {}
        for count in callers:
            load = Load(work, count)
            for system in systems:
                # New connections have empty caches.
                rounds.run_and_settle(system, load, options.seconds / 2)
            heading = "1 caller" if count == 1 else f"{count} callers"
            columns[heading] = rounds.measure(systems, load, options.rounds, options.seconds)
        tables.show_rates(caption, columns, casty)
        print(f"Groups of casty at the end: {casty.groups()}.\n")
