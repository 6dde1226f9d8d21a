"""The arguments of pandas that the Python module's `load` takes, and its errors for wrong arguments."""

from datetime import date, datetime, timezone
from decimal import Decimal

import pandas
import pytest


@pytest.mark.parametrize(
    ("name", "text", "arguments"),
    [
        ("a.csv", "id;a,b,c\n1;x,y,z\n2;u,v,w\n", {"sep": ";"}),
        ("a.tsv", 'id\tpath\n1\t"a\tb"\n2\tC:\\new\n', {"sep": "\t"}),
        ("a.csv", 'id,v\n1,"-999"\n2,-999\n3,5\n', {"na_values": -999}),
        ("a.csv", "id,v\n1,-999.0\n2,-999\n3,4.5e0\n", {"na_values": -999}),
        ("a.csv", "id,v\n1,didn't\n2,a\\b\n3,x\n", {"na_values": ["didn't", "a\\b"]}),
        ("a.csv", "id,v\n1,none\n2,n\n", {"na_values": "none"}),
        ("a.csv", "id,v\n1,é\n", {"encoding": "latin-1"}),
        ("a.csv", "id,v\n1,é\n", {"encoding": "utf-8-sig"}),
        ("a.csv", "id|v\n1|東京\n2|?\n", {"encoding": "cp932", "sep": "|", "na_values": {"?"}}),
    ],
)
def test_a_file_loads_as_pandas_reads_it(mine, load, tmp_path, name, text, arguments):
    (tmp_path / name).write_text(text, arguments.get("encoding", "utf-8"))
    load(tmp_path / name, **arguments)
    loaded = mine.sql("SELECT * FROM t ORDER BY id").df()
    pandas.testing.assert_frame_equal(loaded, pandas.read_csv(tmp_path / name, **arguments), check_dtype=False)


def test_na_values_apply_to_a_workbook(mine, load, tmp_path):
    pandas.DataFrame({"id": [1, 2], "v": ["x", "y"]}).to_excel(tmp_path / "a.xlsx", index=False)
    load(tmp_path / "a.xlsx", na_values="x")
    assert mine.sql("SELECT * FROM t ORDER BY id").fetchall() == [(1, None), (2, "y")]


def test_format_and_format_options_take_precedence(module, mine, server, database, tmp_path, monkeypatch):
    monkeypatch.setenv("STEVEDORE_ADDR", server.address)
    (tmp_path / "a.csv").write_text("Title\nid;v\n1;x\n2;é\n", "mac-roman")
    arguments = {"sep": ";", "na_values": "x", "encoding": "mac_roman", "header": True}
    module.load(tmp_path / "a.csv", f"{database}.t", format_options="SKIP_HEADER = 1 NULL_IF = ('é')", **arguments)
    (tmp_path / "a.json").write_text('{"id": 3, "v": "x"}\n')
    module.load(tmp_path / "a.json", f"{database}.t", format="ndjson", na_values="x")
    assert mine.sql("SELECT * FROM t ORDER BY id").fetchall() == [(1, "x"), (2, None), (3, None)]


@pytest.mark.parametrize(
    ("source", "arguments", "message"),
    [
        ("a.csv", {"sep": r"\s+"}, "cannot be a regular expression"),
        ("a.csv", {"na_values": {"v": ["x"]}}, "applies to all columns"),
        ("a.csv", {"header": 0}, "for pandas' header=0, pass True"),
        ("a.csv", {"names": ["Amount, net"]}, "cannot have a comma"),
        ([{"id": 1}], {"na_values": "x"}, "are for files"),
    ],
)
def test_a_form_with_another_meaning_in_pandas_is_refused(load, source, arguments, message):
    with pytest.raises((TypeError, ValueError), match=message):
        load(source, **arguments)


@pytest.mark.parametrize(
    ("type", "values"),
    [
        ("TIMESTAMP", [date(2026, 1, 1), datetime(2026, 1, 2, 12, 30)]),
        ("TIMESTAMP", [datetime(2026, 1, 2, 12), datetime(2026, 1, 2, 12, tzinfo=timezone.utc)]),
        ("VARCHAR", [1, 2.5]),
        ("DOUBLE", [Decimal("1.10"), 2.5]),
        ("VARIANT", [{"a": 1}, {"b": 2}]),
    ],
)
def test_executemany_refuses_values_that_one_type_would_change(mine, type, values):
    mine.sql(f"CREATE TABLE t (v {type})")
    with pytest.raises(TypeError, match="parameter 1 has both"):
        mine.executemany("INSERT INTO t VALUES (?)", [[value] for value in values])
    assert mine.sql("FROM t").fetchall() == []


def test_executemany_takes_integers_beside_fractions(mine):
    mine.sql("CREATE TABLE t (v DOUBLE)")
    mine.executemany("INSERT INTO t VALUES (?)", [[1], [2.5], [pandas.NA]])
    assert mine.sql("FROM t ORDER BY v NULLS LAST").fetchall() == [(1,), (2.5,), (None,)]


def test_all_unknown_arguments_are_reported_at_once(module, load):
    with pytest.raises(TypeError) as refused:
        load("a.csv", delimiter=";", strct=True, low_memory=False)
    assert str(refused.value).splitlines() == [
        "load() got unexpected keyword arguments:",
        "  'delimiter'; use sep=';'",
        "  'strct'; did you mean 'strict'?",
        "  'low_memory'",
    ]
    with pytest.raises(TypeError, match=r"'schema'\n  'read_only'$"):
        module.connect(schema="shop", read_only=True)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [({"on_change": "x"}, "invalid value 'x' for 'on_change': allowed: skip"), ({"max_tables": 3}, ": tables$")],
)
def test_a_wrong_value_names_the_argument_and_no_flag(module, load, arguments, message):
    with pytest.raises(module.StevedoreError, match=message) as refused:
        load("a.csv", **arguments)
    assert refused.value.kind == "invalid_input" and "--" not in str(refused.value)
