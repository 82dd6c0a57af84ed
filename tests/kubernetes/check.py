"""Runs scenarios on the cluster: `check.py PROGRAMS LOGS [SCENARIO...]`. `run` starts it in the cluster's network."""

import shutil
import subprocess
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from installation import README, REPOSITORY, Installation, commands
from load import NoAnswerError
from scenarios import SCENARIOS

# The pods mostly wait for timers.
SCENARIOS_AT_ONCE = 3
BY_NAME = {scenario.__name__.replace("_", "-"): scenario for scenario in SCENARIOS}


def report(name: str, programs: Path, logs: Path) -> bool:
    """Runs a scenario, prints the result, and returns whether it has passed."""
    started = time.monotonic()
    work = logs / name
    shutil.rmtree(work, ignore_errors=True)
    work.mkdir(parents=True)
    # The namespace also names the archive, which an earlier run on the same cluster has left behind.
    shop = Installation(f"{name}-{int(time.time())}", work, programs)
    try:
        load = BY_NAME[name](shop)
    except (AssertionError, NoAnswerError, OSError):
        shop.record_state()
        print(f"FAILED  {name}; see {shop.log}\n{traceback.format_exc()}", flush=True)
        return False
    else:
        figures = "; ".join([load.summary(), *shop.notes])
        print(f"ok      {name} in {time.monotonic() - started:.0f} s: {figures}", flush=True)
        return True
    finally:
        shop.delete_namespace()


def main() -> None:
    programs, logs = Path(sys.argv[1]), Path(sys.argv[2])
    names = sys.argv[3:] or list(BY_NAME)
    if unknown := set(names) - BY_NAME.keys():
        sys.exit(f"cannot run {sorted(unknown)}: the scenarios are {', '.join(BY_NAME)}")

    [install_policy] = commands(README, "First start", 2)
    subprocess.run(["bash", "-c", install_policy], cwd=REPOSITORY, check=True)
    with ThreadPoolExecutor(SCENARIOS_AT_ONCE) as threads:
        results = list(threads.map(lambda name: report(name, programs, logs), names))
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
