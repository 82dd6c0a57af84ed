"""Checks the macros with the compiler and with rust-analyzer: `check.py FOLDER ANALYZER STD [NAME...]`."""

import sys
from collections.abc import Callable, Mapping
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import TypeVar

from editing import CHECKS
from lsp import Editor
from mistakes import CORRECT, MISTAKES, compiles
from project import BANK, Project

Tool = TypeVar("Tool")


def failures(checks: Mapping[str, Callable[[Tool], None]], names: set[str], tool: Tool) -> int:
    """Runs the checks that have one of the names, and returns how many have failed."""
    failed = 0
    for name, check in checks.items():
        if name in names:
            try:
                check(tool)
                print(f"ok: {name}", flush=True)
            except AssertionError as error:
                print(f"FAILED: {name}: {error}", flush=True)
                failed += 1
    return failed


def main() -> None:
    """Exits with 1 if a check fails."""
    folder, analyzer, std, *given = sys.argv[1:]
    known = {*CORRECT, *MISTAKES, *CHECKS}
    names = set(given) or known
    if names - known:
        sys.exit(f"cannot run {sorted(names - known)}: there is no such check")
    project = Project(Path(folder))
    failed = failures({name: partial(compiles, text=text) for name, text in CORRECT.items()}, names, project)
    failed += failures({name: mistake.check for name, mistake in MISTAKES.items()}, names, project)
    if names & CHECKS.keys():
        compiles(project, BANK)
        with closing(Editor(project, analyzer, std)) as editor:
            failed += failures(CHECKS, names, editor)
    sys.exit(f"{failed} of {len(names)} checks have failed" if failed else 0)


if __name__ == "__main__":
    main()
