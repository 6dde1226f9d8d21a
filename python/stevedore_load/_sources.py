"""Tells apart what `load` accepts: files, a frame or dicts."""

import io
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain, islice
from typing import TypeAlias

from ._errors import StevedoreError
from ._frames import is_frame

Sources: TypeAlias = "str | os.PathLike[str] | Sequence[str | os.PathLike[str]]"
"""Local files, directories and globs, URLs in one bucket or on one host, or a stage (`@landing/2024/`)."""


@dataclass(frozen=True)
class FileSource:
    paths: list[str]


@dataclass(frozen=True)
class FrameSource:
    frame: object


@dataclass(frozen=True)
class RecordSource:
    records: Iterable[object]


def classify(source: object) -> FileSource | FrameSource | RecordSource:
    """The first item of an iterable decides. It is read only once, so the iterable can be a generator."""
    if is_frame(source):
        return FrameSource(source)
    if isinstance(source, (str, os.PathLike)) or not isinstance(source, Iterable):
        return FileSource(to_paths(source))
    if isinstance(source, io.IOBase):
        raise TypeError("cannot load an open file: pass its path, or a data frame such as pandas.read_csv(file)")
    if isinstance(source, Mapping) and source and all(map(is_frame, source.values())):
        raise TypeError("cannot load several frames: load each into its table, or a workbook with tables='{table}'")
    if isinstance(source, Mapping) and source and all(map(_is_column_name, source)):
        raise TypeError("cannot load a dict: pass [row] for one row, or pyarrow.table(columns) for columns")
    items = _flatten_pages(source)
    head = list(islice(items, 1))
    if not head:
        error = StevedoreError("load_failed", "there are no files or rows to load", "skip the call if that is expected")
        error.kind = "invalid_input"
        raise error
    if is_frame(head[0]):
        raise TypeError("cannot load several frames: pass pandas.concat(frames), or load them one by one")
    if isinstance(head[0], Mapping):
        return RecordSource(chain(head, items))
    return FileSource(to_paths(chain(head, items)))


def _flatten_pages(items: Iterable[object]) -> Iterator[object]:
    for item in items:
        if isinstance(item, (list, tuple)) and (not item or isinstance(item[0], Mapping)):
            yield from item
        else:
            yield item


def to_paths(files: object) -> list[str]:
    if isinstance(files, Iterable) and not isinstance(files, (str, os.PathLike)):
        return [_to_path(file) for file in files]
    return [_to_path(files)]


def _to_path(file: object) -> str:
    if isinstance(file, (str, bytes, os.PathLike)):
        return os.fsdecode(file)
    raise TypeError(
        f"cannot load a {type(file).__name__}: pass paths, URLs, dicts, or a data frame "
        "(collect() a lazy one first, and convert a Series with reset_index() or to_frame())"
    )


def _is_column_name(key: object) -> bool:
    """A dict whose keys are paths or URLs is a list of files."""
    return isinstance(key, str) and key.replace(" ", "_").isidentifier() and not os.path.exists(key)
