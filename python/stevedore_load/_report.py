"""The result of `stevedore load`."""

import inspect
import sys
from dataclasses import dataclass, field
from warnings import warn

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
class Loaded:
    """What a load has committed, or added to the open transaction."""

    rows: int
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
    """Rows of earlier versions that `on_change="replace"` removed."""
    job_id: str | None = field(default=None, compare=False)
    """None if no job was needed."""
    warnings: tuple[LoadWarning, ...] = field(default=(), compare=False, repr=False)
    """`notes`, with their codes and fields."""
    skipped_files: dict[str, int] = field(default_factory=dict, compare=False)
    """Counts by reason, such as `already_loaded`."""
    tables: dict[str, "Loaded"] = field(default_factory=dict, compare=False, repr=False)
    """With `tables`, the result for each table. The counts above are their totals."""


def report_of(result: Event, advice: list[str]) -> Loaded:
    warnings = [LoadWarning(**warning) for warning in result["warnings"]]
    warnings += [LoadWarning(None, text) for text in advice]
    copied = ("rows", "files", "report", "rejected_rows", "rejected_files", "replaced_rows", "job_id", "skipped_files")
    return Loaded(
        **{name: result[name] for name in copied},
        notes=tuple(warning.message for warning in warnings),
        warnings=tuple(warnings),
        tables=loaded_tables(result),
    )


def loaded_tables(result: Event) -> dict[str, Loaded]:
    return {table["table"]: report_of(table, []) for table in result.get("tables", ()) if table["ok"]}


def issue_warnings(result: Event, advice: list[str]) -> None:
    """Never raises: the rows are committed, and a caller who retried would load a data frame twice."""
    codes = result.get("warning_codes", ())
    messages = [
        f"{warning['code']}: {warning['message']}" for warning in result["warnings"] if warning["code"] in codes
    ]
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
