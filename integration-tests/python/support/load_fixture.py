"""Loads generated files with `stevedore load` and with COPY INTO, and follows the hints in their errors."""

import re
import shlex
from pathlib import Path
from subprocess import CompletedProcess
from typing import Any

from adbc_driver_flightsql.dbapi import Connection

from stevedore_server import Server, error_of, run

STRING = r"'(?:[^'\\]|\\.|'')*'"
OPTION = re.compile(rf"\b([A-Z][A-Z_]+) = ({STRING}|\((?:{STRING}|[^')])*\)|\w+)")
SHELL_WORD = r"""(?:"(?:[^"\\]|\\.)*"|'[^']*'|[\w=/-]|\.(?=\w))+"""
FLAG = re.compile(rf"--(?:format-options|format|types|exclude|on-\w+) {SHELL_WORD}|--force|--header(?:=\w+)?")
COPY_OPTIONS = {"PATTERN", "FILES", "MANIFEST", "ON_ERROR", "LOSSLESS", "COLUMN_MATCH_MODE"}


def hinted_options(message: str) -> dict[str, str]:
    """Each `NAME = value` in a message. Of two values for one option, the first counts."""
    return dict(reversed(OPTION.findall(message)))


def hinted_flags(message: str) -> list[str]:
    """The flags in a message, as a shell would pass them."""
    return [word for flag in FLAG.findall(message) for word in shlex.split(flag)]


def first_answer(error: str) -> str:
    """An error without the second and later answers to its question."""
    return error.split(". (2) ")[0]


class Loads:
    """Writes files into one folder, and loads them into the table t."""

    def __init__(self, server: Server, connection: Connection, database: str, folder: Path) -> None:
        self.server, self.connection, self.table, self.folder = server, connection, f"{database}.t", folder
        folder.mkdir()

    @property
    def location(self) -> str:
        return f"'fs://{self.folder}/'"

    def write(self, files: dict[str, Any]) -> None:
        for name, content in files.items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_bytes(content.encode() if isinstance(content, str) else content)

    def sql(self, statement: str) -> list[tuple[Any, ...]]:
        return [tuple(row.values()) for row in run(self.connection, statement)]

    def error(self, statement: str) -> str:
        return str(error_of(self.connection, statement))

    def create(self, columns: str) -> None:
        self.sql(f"CREATE OR REPLACE TABLE t ({columns})")

    def rows(self) -> list[tuple[Any, ...]]:
        return self.sql("SELECT * FROM t ORDER BY 1")

    def types(self) -> dict[str, str]:
        return {row[0]: row[1] for row in self.sql("DESCRIBE t")}

    def load(self, *flags: str, path: str = "") -> CompletedProcess[str]:
        result: CompletedProcess[str] = self.server.load(self.folder / path, "--into", self.table, *flags)
        return result

    def loaded(self, *flags: str, path: str = "") -> str:
        """The notes of a load that succeeds."""
        result = self.load(*flags, path=path)
        assert result.returncode == 0, result.stderr
        return result.stderr

    def failed(self, *flags: str, path: str = "") -> str:
        """The error of a load that fails, without the notes before it."""
        result = self.load(*flags, path=path)
        assert result.returncode == 1, result.stderr
        return result.stderr[result.stderr.index("error: ") :]

    def refused(self, *flags: str) -> str:
        """The error of a load that fails before it creates a table."""
        result = self.load(*flags)
        assert result.returncode == 1 and "created table" not in result.stderr, result.stderr
        return result.stderr

    def copy(self, options: str) -> str:
        return f"COPY INTO t FROM {self.location} {options}"

    def copied(self, file_format: str, options: str = "") -> list[tuple[Any, ...]]:
        """The rows of the table after a COPY that succeeds."""
        self.sql(self.copy(f"FILE_FORMAT = ({file_format}) {options}"))
        return self.rows()

    def copy_error(self, file_format: str, options: str = "") -> str:
        return self.error(self.copy(f"FILE_FORMAT = ({file_format}) {options}"))

    def follow_copy_hint(self, file_format: str, options: str = "") -> str:
        """Runs a COPY that fails, and again with the statement or options of its error. Returns the error."""
        error = self.copy_error(file_format, options)
        if statement := re.search(r"likeliest answer, run (ALTER TABLE .*?) \(\w+; \w+\)", error):
            self.sql(statement[1])
            self.copied(file_format, options)
            return error
        hinted = hinted_options(error)
        assert hinted, error
        # A hint with a TYPE is a whole format.
        merged = hinted_options(options if "TYPE" in hinted else f"{file_format} {options}") | hinted
        self.copied(
            " ".join(f"{name} = {value}" for name, value in merged.items() if name not in COPY_OPTIONS),
            " ".join(f"{name} = {value}" for name, value in merged.items() if name in COPY_OPTIONS),
        )
        return error

    def follow_load_hint(self, *flags: str, path: str = "") -> str:
        """Runs a load that fails, and again with the statement or flags of its error. Returns the error."""
        error = self.failed(*flags, path=path)
        answer = first_answer(error)
        if statement := re.search(r"ALTER TABLE .*", answer):
            self.sql(statement[0])
            self.loaded(*flags, path=path)
        else:
            assert hinted_flags(answer), error
            self.loaded(*flags, *hinted_flags(answer), path=path)
        return error
