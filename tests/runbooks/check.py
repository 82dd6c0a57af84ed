"""Runs the commands of docs/runbooks against real nodes: `check.py PROGRAMS [PAGE...]`. `.ci/runbooks` starts it."""

import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from incidents import INCIDENTS, NotStagedError
from pages import RUNBOOKS, CheckError, read_blocks, read_role
from stage import Stage

# The nodes mostly wait for timers.
PAGES_AT_ONCE = 3


def check_page(name: str, programs: Path, work: Path) -> int:
    """Follows a page through all its incidents, and returns the number of its blocks."""
    page = RUNBOOKS / f"{name}.md"
    # tests/kubernetes runs the others.
    blocks = [block for block in read_blocks(page) if block.section != "In Kubernetes"]
    for incident in INCIDENTS[name]:
        stage = Stage(work / incident.__name__, programs, blocks, read_role(page))
        try:
            incident(stage)
        except (CheckError, OSError) as error:
            raise CheckError(f"{incident.__name__}: {error}\n{stage.last_log_lines()}") from error
        finally:
            stage.close()
    if skipped := [block.place for block in blocks if not block.has_run]:
        raise CheckError(f"no incident runs the blocks at {', '.join(skipped)}")
    return len(blocks)


def report(name: str, programs: Path, work: Path) -> bool:
    """Checks a page, prints the result, and returns whether it has not failed."""
    started = time.monotonic()
    try:
        count = check_page(name, programs, work)
    except NotStagedError as reason:
        print(f"NOT RUN {name}: {reason}", flush=True)
    except CheckError as error:
        print(f"FAILED  {name}: {error}", flush=True)
        return False
    else:
        print(f"ok      {name}: {count} blocks in {time.monotonic() - started:.0f} s", flush=True)
    return True


def main() -> None:
    programs = Path(sys.argv[1]).resolve()
    names = sys.argv[2:] or list(INCIDENTS)
    pages = {page.stem for page in RUNBOOKS.glob("*.md")} - {"README"}
    if unknown := (pages | set(names)) - INCIDENTS.keys():
        sys.exit(f"cannot check {sorted(unknown)}: incidents.py has no incident for them")
    with tempfile.TemporaryDirectory() as work, ThreadPoolExecutor(PAGES_AT_ONCE) as threads:
        results = list(threads.map(lambda name: report(name, programs, Path(work).resolve()), names))
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
