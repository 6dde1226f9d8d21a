"""The result of `stevedore load`."""

from dataclasses import dataclass

from ._events import Event


@dataclass(frozen=True)
class Loaded:
    """What a load has committed."""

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


def report_of(events: list[Event], printed: str) -> Loaded:
    def total(kind: str, field: str) -> int:
        return sum(event[field] for event in events if event["event"] == kind)

    return Loaded(
        rows=total("loaded", "rows"),
        files=total("loaded", "files"),
        report=printed,
        rejected_rows=total("rejected", "rows"),
        rejected_files=total("rejected", "files"),
        notes=tuple(event["text"] for event in events if event["event"] == "note"),
        replaced_rows=total("loaded", "replaced_rows"),
    )
