"""Searches all files of all machines, the audit record and the sink of the mirror for the bytes of a customer."""

import contextlib
import os
from pathlib import Path

import lz4.block  # type: ignore[import-untyped]

from pages import CheckError
from stage import Stage

SIGNATURE = b"casty archive 1\n"
COMPRESSED = 1
ENCRYPTED = 2
CHECKSUM_BYTES = 8


def read_object(file: Path) -> bytes:
    """Returns the bytes of a file, which are decompressed if it is an object of the archive."""
    content = file.read_bytes()
    if not content.startswith(SIGNATURE) or "unfinished" in file.name:
        return content
    flags = content[len(SIGNATURE)]
    if flags & ENCRYPTED:
        raise CheckError(f"cannot search {file}: it is encrypted")
    if flags & COMPRESSED:
        return bytes(lz4.block.decompress(content[len(SIGNATURE) + 1 : -CHECKSUM_BYTES]))
    return content


def place_of(file: Path) -> str:
    match file.parts:
        case ("any", "mnt", storage, *_):
            return storage
        case (_, "var", "backups", *_):
            return "backup_dir"
        case (_, "log"):
            return "log"
        case (machine, "var", "lib", "shop", name):
            return f"{machine} {name}"
    return str(file)


def expect_places(stage: Stage, text: str, expected: set[str]) -> None:
    """Fails unless exactly these places have the text."""
    # The keys of maps and indexes have each byte as the next higher one.
    forms = [text.encode(), bytes(byte + 1 for byte in text.encode())]
    found = set()
    for folder, _, names in os.walk(stage.folder):
        for file in (Path(folder, name) for name in names):
            # The nodes run, so a file may be renamed meanwhile.
            with contextlib.suppress(FileNotFoundError):
                if file.is_file() and not file.is_symlink() and any(form in read_object(file) for form in forms):
                    found.add(place_of(file.relative_to(stage.folder)))
    for place, command in [("audit record", "casty audit --json"), ("sink", "pg_dump reports")]:
        if text in stage.run(command):
            found.add(place)
    if found != expected:
        raise CheckError(f"`{text}` is also in {sorted(found - expected)}, and not in {sorted(expected - found)}")
