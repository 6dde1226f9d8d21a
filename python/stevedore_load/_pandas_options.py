"""Translates arguments of `pandas.read_csv` into a file format."""

import codecs
import re
from collections.abc import Iterable, Mapping, Sequence
from decimal import Decimal
from typing import TypeAlias

from ._sql_text import string_literal

NullMarkers: TypeAlias = str | float | Iterable[str | float]

_WORKBOOK_SUFFIXES = (".xlsx", ".xlsm")
_PLAIN_NUMBER = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?")
_MAX_PLACES = 6
_REGEX_SYMBOLS = frozenset(r"\^$.|?*+()[]{}")
# Python's codecs whose names are not WHATWG labels.
_ENCODING_LABELS = {
    "cp874": "windows-874",
    "cp932": "shift_jis",
    "cp949": "euc-kr",
    "cp950": "big5",
    "euc_jp": "euc-jp",
    "euc_kr": "euc-kr",
    "iso2022_jp": "iso-2022-jp",
    "iso8859-16": "iso-8859-16",
    "mac-cyrillic": "x-mac-cyrillic",
    "mac-roman": "macintosh",
    "utf-16-be": "utf-16be",
    "utf-16-le": "utf-16le",
    "utf-8-sig": "utf-8",
}


def resolve_format(
    paths: Sequence[str],
    format: str | None,
    format_options: str | None,
    *,
    sep: str | None,
    na_values: NullMarkers | None,
    encoding: str | None,
) -> tuple[str | None, str | None]:
    """Returns `format` and `format_options` with the other arguments applied."""
    options = []
    if sep is not None:
        # Detection would read a .tsv file with backslash escapes and without quotes, unlike pandas.
        format = format or "csv"
        options.append(f"FIELD_DELIMITER = {string_literal(_delimiter(sep))}")
    if na_values is not None:
        markers = ", ".join(map(string_literal, _null_markers(na_values)))
        options.append(f"NULL_IF = ({markers})")
        # pandas also matches quoted fields.
        if _may_be_csv(paths, format):
            options.append("ALLOW_QUOTED_NULLS = TRUE")
    if encoding is not None:
        options.append(f"ENCODING = {string_literal(_encoding_label(encoding))}")
    if format_options is not None:
        # A later option overrides an earlier one, so a remedy that names `format_options` works beside the others.
        options.append(format_options)
    return format, " ".join(options) if options else None


def header_answer(header: object) -> str:
    """pandas takes the number of the header's line, so that 0 means the opposite of False."""
    if not isinstance(header, bool):
        raise TypeError(
            f"header is {header!r}, but must be True or False; for pandas' header=0, pass True, "
            "and for header=N, also format_options='SKIP_HEADER = N'"
        )
    return "yes" if header else "no"


def _may_be_csv(paths: Sequence[str], format: str | None) -> bool:
    """Other formats reject an option of CSV, but a workbook would load without any of the options."""
    if format is not None:
        return format.lower() == "csv"
    return not any(path.lower().endswith(_WORKBOOK_SUFFIXES) for path in paths)


def _delimiter(sep: str) -> str:
    """pandas reads several characters as a regular expression."""
    if sep == r"\t":
        return "\t"
    if len(sep) > 1 and not _REGEX_SYMBOLS.isdisjoint(sep):
        literal_option = f"FIELD_DELIMITER = {string_literal(sep)}"
        raise ValueError(
            f"sep cannot be a regular expression; for aligned columns, use format='fixed_width', "
            f"and for these exact characters, format_options={literal_option!r}"
        )
    return sep


def _null_markers(na_values: NullMarkers) -> list[str]:
    if isinstance(na_values, Mapping):
        raise TypeError("na_values applies to all columns: pass a list, not a dict")
    markers = [na_values] if isinstance(na_values, str) or not isinstance(na_values, Iterable) else na_values
    return list(dict.fromkeys(spelling for marker in markers for spelling in _spellings(str(marker))))


def _spellings(marker: str) -> list[str]:
    """pandas matches a number by its value."""
    if not _PLAIN_NUMBER.fullmatch(marker):
        return [marker]
    padded = (f"{Decimal(marker):.{places}f}" for places in range(_MAX_PLACES + 1))
    return [marker, *(text for text in padded if Decimal(text) == Decimal(marker))]


def _encoding_label(encoding: str) -> str:
    try:
        codec = codecs.lookup(encoding).name
    except LookupError:
        # It may be a label that Python lacks. The server rejects any other.
        return encoding
    return _ENCODING_LABELS.get(codec, codec)
