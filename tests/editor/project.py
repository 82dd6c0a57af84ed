"""A user's package with the program `bank.rs`."""

import json
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
BANK = (HERE / "bank.rs").read_text()
MANIFEST = """[package]
name = "trial"
version = "0.1.0"
edition = "2024"
[workspace]
[dependencies]
casty = { path = "%(root)s/casty" }
casty-http = { path = "%(root)s/casty-http" }
schemars = "1"
tokio = { version = "1", features = ["macros", "rt-multi-thread", "time"] }
thiserror = "2"
[profile.dev]
debug = false
"""


def edit(old: str, new: str, text: str = BANK) -> str:
    """Returns the program with the first `old` replaced."""
    if old not in text:
        raise ValueError(f"the program has no {old!r}")
    return text.replace(old, new, 1)


@dataclass(frozen=True)
class Report:
    """An error or a warning of the compiler."""

    is_error: bool
    line: int
    text: str


class Project:
    """The package in a folder. Its dependencies are compiled once."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.main = folder / "src/main.rs"
        self.main.parent.mkdir(parents=True, exist_ok=True)
        (folder / "Cargo.toml").write_text(MANIFEST % {"root": HERE.parents[1]})
        shutil.copyfile(HERE.parents[1] / "Cargo.lock", folder / "Cargo.lock")

    def check(self, text: str) -> list[Report]:
        """Returns what `cargo check` prints for a program. Like cargo, it leaves out repetitions."""
        self.main.write_text(text)
        command = ["cargo", "check", "--quiet", "--message-format=json"]
        run = subprocess.run(command, cwd=self.folder, capture_output=True, text=True, check=False)
        lines = [it for it in map(json.loads, run.stdout.splitlines()) if it.get("target", {}).get("name") == "trial"]
        if not lines or "internal compiler error" in run.stdout + run.stderr:
            raise RuntimeError(f"cannot check the program: {run.stderr}")
        reports = []
        for message in (line["message"] for line in lines if "message" in line):
            places = [span["line_start"] for span in message["spans"] if span["is_primary"]]
            if places and (message["code"] or {}).get("code") != "dead_code":
                reports.append(Report(message["level"] == "error", places[0], message["rendered"]))
        return list(dict.fromkeys(reports))
