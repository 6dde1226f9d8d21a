"""A table that was written to a text file comes back the same through `stevedore load FILE --into t`, without options.

    STEVEDORE_TEXT_CASES   tables for each writer (default 15)
    STEVEDORE_TEXT_SEED    their seed (default: text)
    STEVEDORE_TEXT_CASE    one table alone

Same means: the names, and the rows as values. Numbers are numbers, whatever their type; dates and times are such.
A refusal is better than a changed value, if it says what is wrong with the file; so a few are allowed.
"""

import collections
import datetime
import decimal
import os
import random
import re

import pytest

from stevedore_server import arrow, run
from support.data.text_tables import WRITERS

CASES = int(os.environ.get("STEVEDORE_TEXT_CASES", "15"))
SEED = os.environ.get("STEVEDORE_TEXT_SEED", "text")
ONLY = os.environ.get("STEVEDORE_TEXT_CASE")
# One in so many files may be refused.
REFUSED = 20
# Differences that are told in full.
TOLD = 5
# A refusal names a line of the file, or the option that reads it.
CAUSE = re.compile(
    r"\bline \d+|\b(FIELD_DELIMITER|QUOTE|ESCAPE|SKIP_HEADER|PARSE_HEADER|ENCODING|DATE_ORDER|DECIMAL_SEPARATOR)\b"
)


def comparable(value):
    """A value as both sides have it: a file cannot tell '' from a missing text, or midnight from a date."""
    if value is None or value == "" or value != value:
        return None
    if isinstance(value, bool | str):
        return value
    if isinstance(value, int | float | decimal.Decimal):
        return decimal.Decimal(str(value)).normalize()
    if isinstance(value, datetime.datetime):
        return value.replace(tzinfo=None)
    return datetime.datetime.combine(value, datetime.time())


def column_pair(column, loaded, missing):
    """A column as it was written and as it was loaded, both comparable.

    A word like NA may be a missing value or the text itself; with the text, the column's numbers are texts too.
    """
    wanted, seen = column.values, [None if missing and value == missing else value for value in loaded.to_pylist()]
    if missing and None in wanted and any(isinstance(value, str) for value in seen):
        wanted = [value if value is None else str(value) for value in wanted]
    return [comparable(value) for value in wanted], [comparable(value) for value in seen]


def difference(file, loaded):
    """What of the file's table did not come back; None if it all did. The order of rows does not matter."""
    wanted_names, names = [column.name for column in file.columns], loaded.column_names
    # A column without a name is given one.
    if len(names) != len(wanted_names) or any(a and a != b for a, b in zip(wanted_names, names, strict=True)):
        return f"names {names}, not {wanted_names}"
    pairs = [column_pair(*both, file.missing) for both in zip(file.columns, loaded.columns, strict=True)]
    wanted, seen = (collections.Counter(zip(*columns, strict=True)) for columns in zip(*pairs, strict=True))
    if wanted != seen:
        types = [f"{field.name} {field.type}" for field in loaded.schema]
        return f"rows {list(seen - wanted)[:2]}, not {list(wanted - seen)[:2]}; types {types}"
    return None


@pytest.mark.parametrize("writer", WRITERS)
def test_a_written_table_comes_back_the_same(server, connection, database, folder, writer):
    wrong, refused = [], []
    numbers = [int(ONLY)] if ONLY else range(CASES)
    for number in numbers:
        file = WRITERS[writer](random.Random(f"{SEED}/{writer}/{number}"))
        path = folder / database / f"{writer}_{number}" / file.name
        path.parent.mkdir(parents=True)
        path.write_bytes(file.content)
        table = f"{database}.{writer}_{number}"
        answer = server.load(path, "--into", table)
        case = f"STEVEDORE_TEXT_SEED={SEED} STEVEDORE_TEXT_CASE={number} ({file.how})"
        if answer.returncode == 0:
            told = difference(file, arrow(connection, f"SELECT * FROM {table}"))
            run(connection, f"DROP TABLE {table}")
        else:
            told = None if CAUSE.search(answer.stderr) else "refused without a cause"
            refused.append(f"{case}: {answer.stderr.strip()}")
        if told:
            wrong.append(f"{case}: {told}\n{file.content[:300]!r}")
    assert not wrong, f"{len(wrong)} of {len(numbers)} tables came back changed:\n" + "\n\n".join(wrong[:TOLD])
    assert len(refused) <= len(numbers) / REFUSED, "too many files are refused:\n" + "\n".join(refused[:TOLD])
