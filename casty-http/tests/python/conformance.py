"""Runs schemathesis against a bank: its answers must match its OpenAPI document, also for invalid requests."""

import argparse
import subprocess
import sys
import tempfile
from pathlib import Path

from cluster import cluster


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("bank", type=Path, help="the built example")
    with cluster(parser.parse_args().bank, 1) as [node], tempfile.TemporaryDirectory() as folder:
        url = f"http://{node.address}"
        config = Path(__file__).with_name("schemathesis.toml").resolve()
        program = Path(sys.executable).with_name("schemathesis")
        command = [str(program), "--config-file", str(config), "run", f"{url}/openapi.json", "--url", url]
        return subprocess.run(command, cwd=folder, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
