"""Lets a statement read local files, as in `SELECT * FROM 'orders.csv'`.

`stevedore sql` loads them into temporary tables, and keeps those for as long as its standard input is open.
"""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from typing import TYPE_CHECKING

from adbc_driver_manager import dbapi

from ._errors import of_program
from ._events import read_events
from ._progress import show_progress
from ._report import issue_warnings

if TYPE_CHECKING:
    from typing_extensions import Self

# Spares other statements the start of a process, which decides exactly.
_MAY_NAME_FILE = re.compile(
    r"\b(?:from|join|using|desc|describe|table|read_\w+)[\s(]*(?:\w[\w.\s]*,\s*)*'", re.IGNORECASE
)


@contextmanager
def hold_files(statement: str, sql_command: list[str], environment: dict[str, str]) -> Iterator[str]:
    """Yields the statement with tables in place of its files."""
    with subprocess.Popen(
        [*sql_command, "--hold-files"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        encoding="utf-8",
        env=environment,
    ) as process:
        assert process.stdin
        assert process.stdout
        try:
            # A command line has limited room, and every user of the machine can read it.
            with suppress(BrokenPipeError):
                process.stdin.write(json.dumps(statement) + "\n")
                process.stdin.flush()
            with show_progress("reading files"):
                result = next(read_events([process.stdout.readline()]), {})
            if not result.get("ok"):
                raise of_program(result, "stevedore sql has ended unexpectedly", "load_failed")
            issue_warnings(result, [])
            yield result["statement"]
        finally:
            process.communicate()


class FileCursor(dbapi.Cursor):
    """An ADBC cursor whose statements may read files. Their tables last until it runs another or closes."""

    _hold: Callable[[str], AbstractContextManager[str]]
    _held: ExitStack

    @classmethod
    def adopt(cls, cursor: dbapi.Cursor, hold: Callable[[str], AbstractContextManager[str]]) -> None:
        """Changes the class, because the arguments of the constructor differ between versions of ADBC."""
        cursor.__class__ = cls
        vars(cursor).update(_hold=hold, _held=ExitStack())

    def execute(self, operation: bytes | str, parameters: object = None) -> Self:
        self._held.close()
        if isinstance(operation, str) and _MAY_NAME_FILE.search(operation):
            operation = self._held.enter_context(self._hold(operation))
        return super().execute(operation, parameters)

    def close(self) -> None:
        super().close()
        self._held.close()
