"""Turns a frame or dicts into the file that `stevedore load` reads from standard input."""

from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import IO

from ._frames import as_parquet
from ._json_records import as_ndjson
from ._progress import show_progress


@dataclass(frozen=True)
class Target:
    """The table that would receive the rows, as `stevedore load --describe-target` reports it."""

    json_fields: list[str]
    """The lowercase names of the fields whose columns store a JSON object as it is."""
    takes_whole_records: bool

    def keeps_json(self, key: str) -> bool:
        return self.takes_whole_records or key.lower() in self.json_fields


@dataclass(frozen=True)
class Converted:
    file: IO[bytes]
    content_ids: list[str]
    format: str
    format_options: str | None = None


@contextmanager
def convert_frame(frame: object, *, identify: bool) -> Iterator[Converted]:
    with ExitStack() as stack:
        with show_progress("converting to Parquet") as progress:
            file, content_ids = stack.enter_context(as_parquet(frame, identify=identify, on_rows=progress.add_rows))
        yield Converted(file, content_ids, "parquet")


@contextmanager
def convert_records(
    records: Iterable[object], target: Target, *, identify: bool, format_options: str | None
) -> Iterator[Converted]:
    with ExitStack() as stack:
        with show_progress("reading dicts") as progress:
            ndjson = as_ndjson(progress.count_rows(records), identify=identify, keeps_json=target.keeps_json)
            file, content_ids = stack.enter_context(ndjson)
        yield Converted(file, content_ids, "ndjson", format_options)
