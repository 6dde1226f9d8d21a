"""Compiles lines of Rust against existing libraries, and attributes each error to its line."""

import json
import subprocess
import tempfile
from collections.abc import Iterable
from pathlib import Path

from .artifacts import Library, extern_flags
from .entries import Entry
from .generate import HEADER, rust_line


def failing_entries(entries: Iterable[Entry], libraries: list[Library]) -> dict[Entry, str]:
    lines = {entry: rust_line(entry) for entry in entries if not entry.skip_reason}
    errors = failing_lines(lines.values(), libraries)
    return {entry: errors[line] for entry, line in lines.items() if line in errors}


def failing_lines(lines: Iterable[str], libraries: list[Library]) -> dict[str, str]:
    """An error can hide those of later compiler passes, so this repeats until the remaining lines compile."""
    remaining = list(dict.fromkeys(lines))
    failures: dict[str, str] = {}
    while errors := _compile(remaining, libraries):
        failures |= errors
        remaining = [line for line in remaining if line not in errors]
    return failures


def _compile(lines: list[str], libraries: list[Library]) -> dict[str, str]:
    with tempfile.TemporaryDirectory() as directory:
        source = Path(directory, "released_api.rs")
        source.write_text("\n".join([HEADER, *lines]))
        command = ["rustc", "--edition=2024", "--crate-type=lib", "--emit=metadata", "--error-format=json"]
        command += [f"--out-dir={directory}", str(source), *extern_flags(libraries)]
        result = subprocess.run(command, capture_output=True, text=True)
    errors: dict[str, str] = {}
    for diagnostic in (json.loads(line) for line in result.stderr.splitlines() if line.startswith("{")):
        if diagnostic.get("level") != "error":
            continue
        for span in diagnostic["spans"]:
            if span["is_primary"] and span["file_name"] == str(source) and span["line_start"] > 1:
                label = f": {span['label']}" if span["label"] else ""
                errors.setdefault(lines[span["line_start"] - 2], diagnostic["message"] + label)
    if result.returncode != 0 and not errors:
        raise SystemExit(f"rustc failed with status {result.returncode}:\n{result.stderr}")
    return errors
