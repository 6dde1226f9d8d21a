"""What a query infers from its first file or its sample never drops or misorders values."""

import io

import openpyxl
import pytest

from support.load_fixture import Loads

TITLED = "Daily sales export\n\n1,a,2\n2,b,3\n"
UNTITLED = "3,c,2\n4,d,3\n5,e,3\n"


@pytest.mark.parametrize(("first", "second"), [(TITLED, UNTITLED), (UNTITLED, TITLED)])
def test_titles_of_different_lengths_are_refused(loads: Loads, first: str, second: str) -> None:
    loads.write({"a.csv": first, "b.csv": second})
    error = loads.error(f"SELECT * FROM {loads.location}")
    assert "different numbers of title lines" in error and "b.csv" in error


def test_equal_titles_are_skipped_in_every_file(loads: Loads) -> None:
    loads.write({"a.csv": TITLED, "b.csv": "Daily sales export\n\n", "c.csv": "Daily sales export\n\n3,c,4\n"})
    assert loads.sql(f"SELECT count(*) FROM {loads.location}") == [(3,)]


def test_star_does_not_omit_a_json_field_beyond_the_sample(loads: Loads) -> None:
    loads.write({"a.ndjson": '{"id": 1, "o": {"a": 1}}\n' * 1500 + '{"id": 2, "o": {"b": 3}, "late": 5}\n'})
    assert "line 1501: field 'late' first appears" in loads.error(f"CREATE TABLE t AS SELECT * FROM {loads.location}")
    assert loads.sql(f"SELECT o:b::INT, $1:late::INT FROM {loads.location} WHERE id = 2") == [(3, 5)]
    assert loads.sql(f"SELECT max(id) FROM (SELECT * FROM {loads.location})") == [(2,)]
    for where in ["", "WHERE id = 1"]:
        assert len(loads.sql(f"SELECT * FROM {loads.location} {where} LIMIT 1500")) == 1500


def test_excel_numbers_are_ordered_by_value(loads: Loads) -> None:
    book = openpyxl.Workbook()
    for row in [("v", "w", "code"), (9, 10, "9"), (100, 20, "100"), (-2.5, -10, "5"), (None, 1, "1")]:
        book.worksheets[0].append(row)
    book.save(buffer := io.BytesIO())
    loads.write({"a.xlsx": buffer.getvalue()})
    for query, rows in {
        "SELECT max(v), min(w), count(*), max($1), max(code) FROM {}": [("100", "-10", 4, "100", "9")],
        "SELECT v FROM {} ORDER BY v LIMIT 3": [("-2.5",), ("9",), ("100",)],
        "SELECT greatest(v, w) FROM {} WHERE v > w ORDER BY 1": [("-2.5",), ("100",)],
        "SELECT v FROM {} WHERE v BETWEEN '5' AND w": [("9",)],
        "SELECT max(v) OVER (), rank() OVER (ORDER BY v) FROM {} QUALIFY rank() OVER (ORDER BY w) = 3": [("100", 2)],
        "SELECT arg_max(w, v) FROM {} WHERE v IS NOT NULL": [("20",)],
        "SELECT max(v) AS m FROM {} GROUP BY w HAVING max(v) > 0 ORDER BY m": [("9",), ("100",)],
    }.items():
        assert loads.sql(query.format(loads.location)) == rows, query
