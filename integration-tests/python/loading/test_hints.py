"""The options and flags that a load error suggests work when they are pasted, at the first try."""

from datetime import date
from typing import Any

import pytest

from support.load_fixture import Loads, hinted_flags

COLUMNS = "id INT, part VARCHAR, price DOUBLE"
ROWS = [(1, "axle", 2.5), (2, "cog", None)]
CSV = "1,axle,2.5\n2,cog,\n"
HEADER = "id,part,price\n"
OBJECTS = ['{"id":1,"part":"axle","price":2.5}', '{"id":2,"part":"cog","price":null}']

# The content of the file, and the format that fails.
MISTAKES = {
    "control character": (CSV.replace(",", "\x01"), r"TYPE = CSV FIELD_DELIMITER = '\u{1}'"),
    "tab": (CSV.replace(",", "\t"), "TYPE = CSV"),
    "title": ("Parts list\n" + HEADER + CSV, "TYPE = CSV PARSE_HEADER = TRUE"),
    "three options": ("id;part;price\n1;axle;2,5\n2;cog;\n", "TYPE = CSV"),
    "comments": ("# export\n# of May\n" + CSV, "TYPE = CSV"),
    "carriage returns": (CSV.replace("\n", "\r"), "TYPE = CSV"),
    "apostrophes": ("'1','axle','2.5'\n'2','cog',\n", "TYPE = CSV"),
    "utf-16": (CSV.encode("utf-16-le"), "TYPE = CSV"),
    "short row": ("1,axle,2.5\n2,cog\n", "TYPE = CSV"),
    "null marker": ("1,axle,2.5\n2,cog,n/a\n", "TYPE = CSV"),
    "trailer": (HEADER + CSV + "TRAILER,2\n", "TYPE = CSV SKIP_HEADER = 1"),
    "second header": (HEADER + CSV.replace("2,cog", HEADER + "2,cog"), "TYPE = CSV SKIP_HEADER = 1"),
    "decimal point": ("1;axle;2.5\n2;cog;\n", "TYPE = CSV FIELD_DELIMITER = ';' DECIMAL_SEPARATOR = ','"),
    "csv as parquet": ((HEADER + CSV).replace(",", "|"), "TYPE = PARQUET"),
    "json as csv": ("\n".join(OBJECTS), "TYPE = CSV SKIP_HEADER = 1"),
    "array as ndjson": ("[\n" + ",\n".join(OBJECTS) + "\n]", "TYPE = NDJSON"),
    "wrapper": ('{"Records":[' + ",".join(OBJECTS) + "]}", "TYPE = JSON"),
    "missing field": (OBJECTS[0] + '\n{"id":2,"part":"cog"}\n', "TYPE = NDJSON"),
}


@pytest.mark.parametrize("mistake", MISTAKES)
def test_the_hint_of_a_copy(loads: Loads, mistake: str) -> None:
    content, file_format = MISTAKES[mistake]
    loads.create(COLUMNS)
    loads.write({"part": content})
    error = loads.follow_copy_hint(file_format)
    assert loads.rows() == ROWS, error


@pytest.mark.parametrize(("kind", "content"), [("CSV", CSV), ("NDJSON", "\n".join(OBJECTS))])
def test_the_hint_for_a_manifest_among_the_parts(loads: Loads, kind: str, content: str) -> None:
    loads.create(COLUMNS)
    loads.write({"latest": content, "manifest": '{\n"entries": [\n{"url": "s3://exports/latest"}\n]\n}\n'})
    assert "Redshift manifest" in loads.follow_copy_hint(f"TYPE = {kind}")
    assert loads.rows() == ROWS


@pytest.mark.parametrize(
    ("column", "usual", "late", "expected"),
    [
        ("DOUBLE", "1", "2,5", 2.5),
        ("DOUBLE", "1", "$1,200.50", 1200.5),
        ("DATE", "2024-05-01", "31/12/2024", date(2024, 12, 31)),
        ("DATE", "2024-05-01", "0000-00-00", None),
    ],
)
def test_the_flags_for_a_value_beyond_the_sample(
    loads: Loads, column: str, usual: str, late: str, expected: Any
) -> None:
    loads.create(f"id INT, v {column}")
    loads.write({"a.txt": "id|v\n" + f"1|{usual}\n" * 1100 + f"2|{late}\n"})
    loads.follow_load_hint()
    assert loads.rows()[-1] == (2, expected)


@pytest.mark.parametrize(("answer", "last_row"), [(0, (1, 1)), (1, (2, 3))], ids=["reject", "cut"])
def test_both_answers_for_a_long_row_beyond_the_sample(loads: Loads, answer: int, last_row: tuple[int, int]) -> None:
    loads.create("id INT, v INT")
    loads.write({"a.txt": "id|v\n" + "1|1\n" * 1100 + "2|3|extra\n"})
    loads.loaded(*hinted_flags(loads.failed().split(". (2) ")[answer]))
    assert loads.rows()[-1] == last_row


def test_the_flags_for_a_wrong_format(loads: Loads) -> None:
    loads.create(COLUMNS)
    loads.write({"part": HEADER + CSV})
    loads.follow_load_hint("--format", "parquet")
    assert loads.rows() == ROWS


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("README.txt", "Nightly export\nAsk the data team\n"),
        ("b [old].csv", "id;part;price\n3;rim;1\n"),
        ("a.csv.metadata", b"\n\x12query-17\x02\n\x04lake\x02id\x07integer\x00\x03"),
        ("index.html", "<!DOCTYPE html>\n<html><body>Files</body></html>\n"),
        ("meta.json", '{"files": 1}\n'),
    ],
)
def test_the_flags_for_a_file_that_differs(loads: Loads, name: str, content: Any) -> None:
    loads.write({"a.csv": HEADER + CSV, name: content})
    assert name in loads.follow_load_hint()
    assert loads.rows() == ROWS
