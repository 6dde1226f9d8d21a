"""The result of `stevedore load`."""

import inspect
import sys
from dataclasses import dataclass, field
from warnings import warn

from ._display import MAX_ROWS, Column, format_count, to_html, to_text
from ._events import Event


class StevedoreWarning(UserWarning):
    """A load has succeeded, but the table may lack data or have wrong data."""


@dataclass(frozen=True)
class LoadWarning:
    """A note of a load. `code` is None for advice from the client."""

    code: str | None
    message: str
    file: str | None = None
    line: int | None = None
    column: str | None = None
    value: str | None = None


@dataclass(frozen=True)
class FileError:
    """How many bad rows a file has, and the `line` and `message` of the first."""

    file: str
    errors: int
    line: int | None
    message: str


@dataclass(frozen=True, repr=False)
class Loaded:
    """What a load has committed, or added to the open transaction."""

    rows: int
    """Loaded rows."""
    files: int
    """New files, including rejected ones; already loaded files are not counted. A data frame counts as one file."""
    report: str
    """The output of `stevedore load`: a row for each file, with its first error, and a summary line."""
    rejected_rows: int = 0
    """Bad rows that `on_error` tolerated. A file that cannot be read counts as one."""
    rejected_files: int = 0
    """Files that `on_error` skipped as a whole."""
    notes: tuple[str, ...] = ()
    """Warnings, such as columns that were not loaded."""
    replaced_rows: int = 0
    """Rows of earlier versions that `replace` or `on_change="replace"` removed."""
    job_id: str | None = field(default=None, compare=False)
    """None if no job was needed."""
    warnings: tuple[LoadWarning, ...] = field(default=(), compare=False)
    """`notes`, with their codes and fields."""
    skipped_files: dict[str, int] = field(default_factory=dict, compare=False)
    """Counts by reason, such as `already_loaded`."""
    tables: dict[str, "Loaded"] = field(default_factory=dict, compare=False)
    """With `tables`, the result for each table. The counts above are their totals."""
    table: str = field(default="", compare=False)
    """The target, as `into` names it."""
    file_errors: tuple[FileError, ...] = field(default=(), compare=False)
    """The files with bad rows that `on_error` tolerated."""
    dry_run: bool = field(default=False, compare=False)
    """If true, nothing was loaded, and `report` has the plan."""
    created_lenient_table: bool = field(default=False, compare=False)
    """Always false."""

    def __repr__(self) -> str:
        return to_text(self._counts(), self._caption())

    def _repr_html_(self) -> str:
        return to_html(self._counts(), self._caption())

    def _counts(self) -> list[Column]:
        """A row for each table. Counts other than files and rows appear only if they are not zero."""
        if self.dry_run:
            return []
        loads = list(self.tables.values()) or [self]
        columns = [Column("table", [load.table for load in loads])]
        for name in ("files", "rows", "replaced_rows", "rejected_rows", "rejected_files"):
            if name in ("files", "rows") or getattr(self, name):
                columns.append(Column(name, [f"{getattr(load, name):,}" for load in loads], is_numeric=True))
        return columns

    def _caption(self) -> list[str]:
        lines = self.report.splitlines() if self.dry_run else []
        for reason, count in self.skipped_files.items():
            lines.append(f"skipped {format_count(count, 'file')}: {reason.replace('_', ' ')}")
        for error in self.file_errors[:MAX_ROWS]:
            line = f", line {error.line}" if error.line else ""
            lines.append(f"first error in '{error.file}'{line}: {error.message}")
        if len(self.file_errors) > MAX_ROWS:
            lines.append(f"file_errors has {format_count(len(self.file_errors) - MAX_ROWS, 'more file')}")
        return lines + [f"note: {note}" for note in self.notes]


def report_of(result: Event, advice: list[str], table: str, is_dry_run: bool) -> Loaded:
    warnings = [LoadWarning(**warning) for warning in result["warnings"]]
    warnings += [LoadWarning(None, text) for text in advice]
    copied = ("rows", "files", "report", "rejected_rows", "rejected_files", "replaced_rows", "job_id", "skipped_files")
    return Loaded(
        **{name: result[name] for name in copied},
        notes=tuple(warning.message for warning in warnings),
        warnings=tuple(warnings),
        tables=loaded_tables(result, is_dry_run),
        table=table,
        file_errors=tuple(FileError(**error) for error in result["file_errors"]),
        dry_run=is_dry_run,
    )


def loaded_tables(result: Event, is_dry_run: bool) -> dict[str, Loaded]:
    succeeded = (table for table in result.get("tables", ()) if table["ok"])
    return {table["table"]: report_of(table, [], table["table"], is_dry_run) for table in succeeded}


def issue_warnings(result: Event, advice: list[str]) -> None:
    """Never raises: the rows are committed, and a caller who retried would load a data frame twice."""
    codes = result.get("warning_codes", ())
    messages = [f"{found['code']}: {found['message']}" for found in result["warnings"] if found["code"] in codes]
    for message in messages + advice:
        try:
            warn(message, StevedoreWarning, stacklevel=_own_frames())
        except StevedoreWarning as raised:
            sys.stderr.write(f"StevedoreWarning: {raised}\n")


def _own_frames() -> int:
    """Counts the frames of this package at the top of the stack, including this one."""
    frame = inspect.currentframe()
    count = 0
    while frame is not None and frame.f_globals.get("__package__") == __package__:
        frame = frame.f_back
        count += 1
    return count
