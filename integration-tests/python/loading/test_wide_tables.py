"""Loads whose select lists are long enough to be planned in parts."""

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

NAMES = [f"C{n}" for n in range(300)]
VALUES = tuple(range(300))


@pytest.fixture
def wide(loads):
    pq.write_table(pa.table({name: [n, -1] for n, name in enumerate(NAMES)}), loads.folder / "a.parquet")
    loads.create(", ".join(f"{name} INT" for name in NAMES))
    return loads


def copy(loads, items, joined=""):
    select = f"SELECT {', '.join(items)} FROM {loads.location} s {joined} WHERE c200 > 0"
    return f"COPY INTO t FROM ({select}) FILE_FORMAT = (TYPE = PARQUET)"


@pytest.mark.parametrize(
    ("first", "last", "joined", "ends"),
    [
        ("s.c299 + 1 AS early", "early + c1", "", [(300, 301)]),
        ("f.index", "value::INT + c1", ", FLATTEN([c5, c250]) f", [(0, 6), (1, 251)]),
        ("c0", "unnest([c5, c250])", "", [(0, 5), (0, 250)]),
        ("unnest([c1, c2])", "unnest([c5, c250])", "", [(1, 5), (2, 250)]),
    ],
)
def test_distant_items_share_aliases_and_elements(wide, first, last, joined, ends):
    wide.sql(copy(wide, [first, *NAMES[1:-1], last], joined))
    assert sorted(wide.rows()) == [(start, *VALUES[1:-1], end) for start, end in ends]


def test_a_star_keeps_the_order_of_the_file(wide):
    wide.sql(copy(wide, ["*"]))
    assert wide.rows() == [VALUES]


def test_an_unknown_name_is_reported_with_the_column_that_nothing_reads(wide):
    error = wide.error(copy(wide, [*NAMES[:-1], "nothing"]))
    assert "lacks 'nothing'" in error and "if 'C299' is its new name" in error
