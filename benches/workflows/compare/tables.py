"""Prints figures as Markdown."""

import math
from collections.abc import Callable, Sequence
from typing import TypeAlias

from rounds import Figures
from system import System

# The figures of each system, by the heading of their column.
Columns: TypeAlias = dict[str, dict[System, Figures]]
Rows: TypeAlias = dict[str, list[str]]


def number(value: float) -> str:
    if math.isnan(value):
        return "not counted"
    if value >= 100:
        return f"{value:,.0f}"
    if value >= 10:
        return f"{value:.1f}"
    return f"{value:.2f}"


def rate(figures: Figures) -> str:
    return f"{number(figures.rate)} ({number(figures.p99_ms)} ms)"


def times(figures: Figures) -> str:
    return f"{number(figures.median_ms)} ({number(figures.p99_ms)})"


def spread(figures: Figures) -> str:
    return f"{number(figures.lowest_rate)} to {number(figures.highest_rate)}"


def rows_of(columns: Columns, cell: Callable[[Figures], str]) -> Rows:
    """Returns a row for each system."""
    rows: Rows = {}
    for column in columns.values():
        for system, figures in column.items():
            rows.setdefault(system.name, []).append(cell(figures))
    return rows


def show(caption: str, headings: Sequence[str], rows: Rows) -> None:
    print(f"{caption}:\n")
    print(f"| | {' | '.join(headings)} |")
    print("| --- |" + " ---: |" * len(headings))
    for name, cells in rows.items():
        print(f"| {name} | {' | '.join(cells)} |")
    print(flush=True)


def show_times(caption: str, columns: Columns, subject: System) -> None:
    """Shows median times, and the subject's as a multiple of the best peer's."""
    rows = rows_of(columns, times)
    for column in columns.values():
        peers = [figures.median_ms for system, figures in column.items() if system.is_peer]
        if peers:
            ratio = column[subject].median_ms / min(peers)
            rows.setdefault(f"{subject.name} / the best peer", []).append(number(ratio))
    show(f"{caption}, with the 99th percentile", list(columns), rows)


def show_rates(caption: str, columns: Columns, subject: System) -> None:
    """Shows rates, the subject's as a multiple of the best peer's, and how much the rounds differ."""
    rows = rows_of(columns, rate)
    for column in columns.values():
        peers = {system.name: figures.rate for system, figures in column.items() if system.is_peer}
        if peers:
            ratio = column[subject].rate / max(peers.values())
            other = "the best peer" if len(peers) > 1 else next(iter(peers))
            rows.setdefault(f"{subject.name} / {other}", []).append(number(ratio))
    show(f"{caption}, with the 99th percentile of their time", list(columns), rows)
    show("The slowest and the fastest round", list(columns), rows_of(columns, spread))
