"""How the Python module shows results and load reports, in a terminal and in a notebook."""

import dataclasses
import decimal
from xml.etree import ElementTree

import pyarrow as pa
import pytest

# The main process of pytest-xdist cannot import StevedoreWarning, and would fail to report one.
pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")


@pytest.fixture(autouse=True)
def terminal_width(monkeypatch):
    monkeypatch.setenv("COLUMNS", "100")


def html_rows(shown):
    page = ElementTree.fromstring(shown._repr_html_())
    return [["".join(cell.itertext()) for cell in row] for row in page.iter("tr")]


def test_a_result_is_an_aligned_table(mine):
    result = mine.sql("SELECT * FROM (VALUES (1, '東京', 2.50::DECIMAL(4, 2)), (20, NULL, NULL)) t (id, city, price)")
    assert repr(result).splitlines() == [
        "┌────┬──────┬───────┐",
        "│ id │ city │ price │",
        "├────┼──────┼───────┤",
        "│  1 │ 東京 │  2.50 │",
        "│ 20 │ NULL │  NULL │",
        "└────┴──────┴───────┘",
        "2 rows",
    ]
    assert html_rows(result) == [["id", "city", "price"], ["1", "東京", "2.50"], ["20", "NULL", "NULL"]]
    assert repr(mine.sql("CREATE TABLE t (id INT)")) == "OK"
    assert html_rows(mine.sql("SELECT * FROM t")) == [["id"]]


def test_values_names_and_notes_are_escaped(module):
    text = "<b>&\x1b[2J\n\u202e"
    escaped = r"<b>&\x1b[2J\n\u202e"
    result = module.Result(pa.table({text: [text]}), notes=[text])
    loaded = module.Loaded(1, 1, text, notes=(text,), table=text, file_errors=(module.FileError(text, 1, 2, text),))
    for shown, count in ((result, 3), (loaded, 4)):
        page = ElementTree.fromstring(shown._repr_html_())
        assert "".join(page.itertext()).count(escaped) == repr(shown).count(escaped) == count
        assert page.find(".//b") is None


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        (pa.array([0.1], pa.float32()), "0.1"),
        (pa.array([decimal.Decimal(0)], pa.decimal128(20, 10)), "0.0000000000"),
        (pa.array([3_000_000], pa.date32()), "10183-09-21"),
        (pa.array([b"\xff"]), r"b'\xff'"),
        (pa.array([{"tags": ["a", None]}]), "{tags: [a, NULL]}"),
        (pa.array([[("k", 1)]], pa.map_(pa.string(), pa.int8())), "{k: 1}"),
        (pa.array([[1]], pa.large_list(pa.int8())), "[1]"),
    ],
)
def test_values_of_each_kind(module, values, expected):
    assert html_rows(module.Result(pa.table({"value": values})))[1] == [expected]


def test_a_large_result_says_what_it_omits(module):
    result = module.Result(pa.table({name: ["x" * 60] * 1500 for name in "abcd"}))
    *box, columns, rows = repr(result).splitlines()
    assert (columns, rows) == ("not shown: c, d", "first 20 of 1,500 rows")
    assert len(box) == 24 and max(map(len, box)) <= 100 and "x…" in box[3]
    assert html_rows(result)[1:] == [["x" * 60] * 4] * 20


def test_a_report_shows_counts_errors_and_skipped_files(load, tmp_path):
    path = tmp_path / "a.csv"
    path.write_text("id,v\n1,10\ntwo,20\n")
    plan = load(path, dry_run=True)
    assert repr(plan).startswith("CREATE TABLE") and html_rows(plan) == []

    loaded = load(path, types={"id": "INT"}, on_error="continue")
    assert html_rows(loaded) == [["table", "files", "rows", "rejected_rows"], ["t", "1", "1", "1"]]
    assert "a.csv', line 3: " in repr(loaded)
    assert loaded == dataclasses.replace(loaded, table="", file_errors=())
    assert "skipped 1 file: already loaded" in repr(load(path))


def test_a_report_has_a_row_for_each_table(mine, database, tmp_path):
    (tmp_path / "export").mkdir()
    (tmp_path / "export/a.csv").write_text("id,v\n1,a\n")
    (tmp_path / "export/b.csv").write_text("id,v\n1,a\n2,b\n")
    loaded = mine.load(tmp_path / "export", database, tables="{table}.csv")
    assert html_rows(loaded)[1:] == [[f"{database}.a", "1", "1"], [f"{database}.b", "1", "2"]]
