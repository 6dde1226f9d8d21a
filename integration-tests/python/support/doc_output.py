"""Compares the output blocks of the manual with the rows that a statement returns.

An output block opens with ```text output and belongs to the last statement of the SQL block before it. Its first line
names some or all columns of the result, and every further line is a row. Two or more spaces separate cells. Within a
cell, … matches any text; a last line of … alone stands for further rows. Order counts only after ORDER BY.
"""

import datetime
import re
from collections.abc import Mapping, Sequence

ELLIPSIS = "…"


def render(value: object) -> str:
    if value is None:
        return "NULL"
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, datetime.datetime):
        return value.replace(tzinfo=None).isoformat(" ")
    return " ".join(str(value).split()) or "''"


def row_matches(shown: Sequence[str], actual: Sequence[str]) -> bool:
    patterns = [".*".join(map(re.escape, cell.split(ELLIPSIS))) for cell in shown]
    return len(shown) == len(actual) and all(map(re.fullmatch, patterns, actual))


def check(block: str, rows: Sequence[Mapping[str, object]], ordered: bool) -> None:
    """Raises AssertionError unless the block shows the rows."""
    columns, *shown = [re.split(r" {2,}", line.strip()) for line in block.strip().splitlines()]
    truncated = shown[-1:] == [[ELLIPSIS]]
    if truncated:
        shown.pop()
    assert not rows or set(columns) <= set(rows[0]), f"the columns are {list(rows[0])}"
    remaining = [[render(row[column]) for column in columns] for row in rows]
    actual = "\n".join("  ".join(row) for row in remaining[:20])
    for expected in shown:
        candidates = remaining[:1] if ordered else remaining
        found = next((row for row in candidates if row_matches(expected, row)), None)
        assert found is not None, f"no row matches {expected}; the rows are\n{actual}"
        remaining.remove(found)
    assert bool(remaining) == truncated, f"the number of rows differs; the rows are\n{actual}"
