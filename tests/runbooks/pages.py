"""Reads the steps of a runbook, and compares outputs with them. docs/runbooks/README.md describes the notation."""

import re
from dataclasses import dataclass
from pathlib import Path

RUNBOOKS = Path(__file__).resolve().parents[2] / "docs/runbooks"
PLACEHOLDER = re.compile(r"<([a-z]+)>")
VARIABLE = re.compile(r"\$\{([A-Z]+):\?\}")
ANYTHING = "…"


class CheckError(Exception):
    """A page is malformed, or the programs do not act as it says."""


@dataclass
class Block:
    """A command with its expected result, or an edit of the settings."""

    place: str
    section: str
    step: int
    is_edit: bool
    text: str
    output: str = ""
    exit_code: int = 0
    has_run: bool = False


def read_blocks(page: Path) -> list[Block]:
    """Returns the blocks `sh` and `diff` of a page. A block `text` is the output of the command before it."""
    blocks: list[Block] = []
    section = ""
    step = 0
    lines = enumerate(page.read_text().splitlines(), start=1)
    for number, line in lines:
        if line.startswith("#"):
            section = line.lstrip("# ")
            step = 0
        elif item := re.match(r"(\d+)\. ", line):
            step = int(item[1])
        elif fence := re.fullmatch(r"( *)```(.*)", line):
            indent, language = fence.groups()
            content = []
            for _, inner in lines:
                if inner == f"{indent}```":
                    break
                content.append(inner.removeprefix(indent))
            place = f"{page.name}:{number}"
            last = blocks[-1] if blocks else None
            if language in ("sh", "diff"):
                blocks.append(Block(place, section, step, language == "diff", "\n".join(content)))
            elif language == "text" and last and not last.is_edit and not last.output and last.step == step:
                if code := re.fullmatch(r"\[exit code (\d+)\]", content[-1]):
                    last.exit_code = int(code[1])
                    content.pop()
                last.output = "\n".join(content)
            else:
                raise CheckError(f"{place}: this block is no command, no output of a command, and no edit")
    return blocks


def read_role(page: Path) -> str:
    """Returns the role that the page says its token needs."""
    role = re.search(r"token\s+with\s+the\s+role\s+`(\w+)`", page.read_text())
    if not role:
        raise CheckError(f"{page.name} does not name the role of its token")
    return role[1]


def significant_lines(text: str) -> list[str]:
    """Drops empty lines and the widths of columns."""
    return [" ".join(line.split()) for line in text.splitlines() if line.strip()]


def match_output(expected: str, actual: str) -> dict[str, str] | None:
    """Returns the values of the placeholders, or `None` if the output differs."""
    names: set[str] = set()

    def word(placeholder: re.Match[str]) -> str:
        name = placeholder[1]
        if name in names:
            return f"(?P={name})"
        names.add(name)
        return rf"(?P<{name}>\S+)"

    pattern = ""
    for line in significant_lines(expected):
        if line == ANYTHING:
            pattern += r"(?:.*\n)*?"
        else:
            pattern += PLACEHOLDER.sub(word, re.escape(line)).replace(ANYTHING, ".*") + r"\n"
    found = re.fullmatch(pattern, "".join(f"{line}\n" for line in significant_lines(actual)))
    return found.groupdict() if found else None
