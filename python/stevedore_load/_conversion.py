"""Turns a frame or dicts into the file that `stevedore load` reads from standard input."""

from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import IO

from ._frames import as_parquet
from ._json_records import as_ndjson
from ._progress import show_progress
from ._records import read_records


@dataclass(frozen=True)
class Target:
    """The table that would receive the rows, as `stevedore load --describe-target` reports it."""

    edition: int
    is_strict: bool
    """False for a table that does not exist yet."""
    json_fields: list[str]
    """The lowercase names of the fields whose columns store a JSON object as it is."""
    takes_whole_records: bool
    flattens: bool

    def keeps_json(self, key: str) -> bool:
        return self.takes_whole_records or key.lower() in self.json_fields


@dataclass(frozen=True)
class Converted:
    file: IO[bytes]
    content_ids: list[str]
    format: str
    format_options: str | None = None


@contextmanager
def convert_frame(frame: object, *, identify: bool, format_options: str | None = None) -> Iterator[Converted]:
    with ExitStack() as stack:
        with show_progress("converting to Parquet") as progress:
            file, content_ids = stack.enter_context(as_parquet(frame, identify=identify, on_rows=progress.add_rows))
        yield Converted(file, content_ids, "parquet", format_options)


@contextmanager
def convert_records(
    records: Iterable[object], target: Target, *, identify: bool, format_options: str | None
) -> Iterator[Converted]:
    """JSON from edition 2 on, and for a table that flattens. Otherwise, Parquet with the types of the values."""
    with ExitStack() as stack:
        if target.edition >= 2 or target.flattens:
            with show_progress("reading dicts") as progress:
                ndjson = as_ndjson(progress.count_rows(records), identify=identify, keeps_json=target.keeps_json)
                file, content_ids = stack.enter_context(ndjson)
            yield Converted(file, content_ids, "ndjson", format_options)
            return
        if format_options is not None:
            raise ValueError("format_options applies to dicts only with edition=2, which loads them as JSON")
        with show_progress("reading dicts") as progress:
            batches = stack.enter_context(read_records(progress.count_rows(records)))
        # As in JSON, keys are optional. Loads into other tables have this option by default.
        optional_keys = "MISSING_FIELD_AS = FIELD_DEFAULT" if target.is_strict else None
        yield stack.enter_context(convert_frame(batches, identify=identify, format_options=optional_keys))
