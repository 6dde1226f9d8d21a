"""One cell's directory, stage and table, and how to read what has become of them."""

import re
import subprocess
from collections.abc import Iterable
from pathlib import Path, PurePosixPath
from types import ModuleType

from matrix.deliveries import Batch, Outcome
from support.console_fixture import Console, Row

TIMEOUT_SECONDS = 120

Held = dict[str, str]
"""The codes of held files, by name."""

# Pipes, the JSON API, EXPLAIN and VALIDATION_MODE report a cause only as text.
_CODES_BY_MESSAGE = {
    "has changed since": "changed_file",
    "invalid value": "invalid_value",
    ") on line ": "invalid_value",
}
# Stored for a file that is held, or that loads only at its second attempt, after a column has changed its type.
_CODES_OF_ATTEMPTS = {"skipped_file", "first_values"}


class Feed:
    """Its database and stage have one name. `module` is `stevedore_load`."""

    def __init__(self, console: Console, module: ModuleType, name: str, directory: Path, scratch: Path) -> None:
        self.console = console
        self.module = module
        self.client = module.connect(console.server.address)
        self.name = name
        self.table = f"{name}.t"
        self.pipe = f"{name}_t"
        self.directory = directory
        self.scratch = scratch
        directory.mkdir()
        self.sql(f"CREATE DATABASE {name}")

    def close(self) -> None:
        self.sql(f"DROP PIPE IF EXISTS {self.pipe}")
        self.client.close()

    def sql(self, statement: str) -> list[Row]:
        return self.client.sql(statement).rows()

    def create_stage(self) -> None:
        self.sql(f"CREATE STAGE IF NOT EXISTS {self.name} URL = 'fs://{self.directory}/'")

    def stevedore(self, *arguments: object) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [self.console.server.program, *map(str, arguments)],
            env={"STEVEDORE_ADDR": self.console.server.address},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
            check=False,
        )

    def write(self, batch: Batch) -> list[Path]:
        """Returns the files that it has written. Each appears at once, because a pipe may be listing."""
        written = []
        for name, content in batch.items():
            path = self.directory / name
            if content is None:
                path.unlink()
                continue
            path.parent.mkdir(parents=True, exist_ok=True)
            draft = self.scratch / "draft"
            draft.write_bytes(content.encode() if isinstance(content, str) else content)
            written.append(draft.rename(path))
        return written

    def outcome(self, held: Held) -> Outcome:
        definition = self.client.sql(f"SHOW CREATE TABLE {self.table}").fetchone()[-1]
        provisional = re.findall(r"(\w+)\W* VARCHAR.* PROVISIONAL", definition)
        columns = [
            f"{row['Field']} {row['Type']}" + (" PROVISIONAL" if row["Field"] in provisional else "")
            for row in self.sql(f"DESC {self.table}")
        ]
        rows = self.sql(f"SELECT * FROM {self.table}")
        warnings = self.sql(f"SELECT code FROM system.load_warnings WHERE database = '{self.name}'")
        codes = {row["code"] for row in warnings} - _CODES_OF_ATTEMPTS - set(held.values())
        return Outcome(", ".join(columns), format_rows(row.values() for row in rows), held, codes)


def format_rows(rows: Iterable[Iterable[object]]) -> list[str]:
    return sorted("|".join("" if value is None else str(value) for value in row) for row in rows)


def held_by_error(file: str | None, code: str | None, message: str) -> Held:
    """For a route that reports typed errors. A file that a warning has stopped gets the code of that warning."""
    assert file and code, f"the error lacks a file or a code: {message}"
    if code == "warning_abort":
        return held_by_text(message, file)
    return {PurePosixPath(file).name: code}


def held_by_text(message: str, file: str | None = None) -> Held:
    """By default, the file is the first that the message names."""
    files = [file] if file else re.findall(r"'([^']+\.(?:csv|ndjson|parquet))'", message)
    codes = re.findall(r"held for (\w+)", message)
    codes += [code for text, code in _CODES_BY_MESSAGE.items() if text in message]
    assert files and codes, f"unknown file or cause: {message}"
    return {PurePosixPath(files[0]).name: codes[0]}
