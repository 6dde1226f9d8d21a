"""`stevedore load` on later days: stated types, the remembered format, and columns that no longer fit."""

from datetime import date
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from support.load_fixture import Loads


def test_stated_types_replace_inferred_ones(loads: Loads) -> None:
    loads.write({"a.csv": "id,Zip Code,price\n1,10115,2\n"})
    flags = ["--types", "price=decimal(10, 2),zip code=STRING", "--types", "id=INT"]
    assert "the columns are: id, Zip Code, price" in loads.refused("--types", "zip=VARCHAR")
    assert "--types for column 'id'" in loads.refused("--types", "id=INT) --")
    assert "expected COLUMN=TYPE" in loads.refused("--types", "id")
    assert '"price" DECIMAL(10, 2)' in loads.load("--dry-run", *flags).stdout
    loads.loaded(*flags)
    assert loads.types() == {"id": "INT", "Zip Code": "VARCHAR", "price": "DECIMAL(10, 2)"}
    assert "--types" not in loads.loaded(*flags)
    assert 'MODIFY COLUMN "id" BIGINT' in loads.loaded("--types", "id=BIGINT")


def test_a_stated_type_never_rounds_and_may_name_a_late_field(loads: Loads) -> None:
    loads.write({"a.ndjson": '{"id":1}\n' * 1500 + '{"id":2,"late":2.5}\n'})
    assert "widened 'late'" in loads.loaded("--types", "late=INT")
    assert loads.rows()[-1] == (2, Decimal("2.5"))
    loads.sql("DROP TABLE t")
    loads.loaded("--types", "late=DECIMAL(3,1)")
    assert loads.rows()[-1] == (2, Decimal("2.5"))


def turn_off_evolution(loads: Loads) -> None:
    loads.sql("ALTER TABLE t SET OPTIONS (ENABLE_SCHEMA_EVOLUTION = FALSE)")


def first_day(loads: Loads, value: str, *flags: str) -> None:
    loads.write({"1.csv": f"id;v\n1;{value}\n"})
    loads.loaded(*flags)


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ("31/01/2024", ["01/02/2024"], date(2024, 2, 1)),
        ("01.31.2024", ["01.02.2024"], date(2024, 1, 2)),
        ("2,5", ["1.250"], 1250),
        ("2.5", ["1.250", "300"], 1.25),
        ("1,234.5", ["1,250"], 1250),
    ],
)
def test_a_file_is_read_like_the_first(loads: Loads, first: str, second: list[str], expected: Any) -> None:
    first_day(loads, first)
    loads.write({"2.csv": "id;v\n" + "".join(f"{n};{value}\n" for n, value in enumerate(second, 2))})
    assert "earlier loads" in loads.loaded("--on-error", "continue", path="2.csv")
    assert loads.rows()[1] == (2, expected) and len(loads.rows()) == 1 + len(second)


@pytest.mark.parametrize(
    ("first", "ambiguous", "proof", "expected"),
    [("31/01/2024", "01/02/2024", "01/13/2024", date(2024, 1, 2)), ("2,5", "1.250", "0.5", 1.25)],
)
def test_a_file_that_contradicts_the_first_needs_a_confirmation(
    loads: Loads, first: str, ambiguous: str, proof: str, expected: Any
) -> None:
    first_day(loads, first)
    loads.write({"2.csv": f"id;v\n2;{ambiguous}\n3;{proof}\n"})
    assert "earlier loads" in loads.follow_load_hint(path="2.csv")
    assert loads.rows()[1] == (2, expected) and len(loads.rows()) == 3


def test_a_stated_option_is_remembered_and_can_be_overridden(loads: Loads) -> None:
    first_day(loads, "01/02/2024", "--format-options", "DATE_ORDER = DMY")
    loads.write({f"{n}.csv": f"id;v\n{n};01/02/2024\n" for n in (2, 3, 4)})
    loads.loaded("--format-options", "DATE_ORDER = MDY", path="2.csv")
    loads.loaded(path="3.csv")
    assert [day.month for _, day in loads.rows()] == [2, 1, 2]
    loads.sql("ALTER TABLE t SET OPTIONS (LOAD_FORMAT = '')")
    assert "DATE_ORDER" in loads.failed(path="4.csv")


def test_a_decimal_comma_is_not_applied_to_files_with_another_delimiter(loads: Loads) -> None:
    first_day(loads, "2,5")
    loads.write({"2.csv": "id,v\n2,1.250\n"})
    loads.loaded(path="2.csv")
    assert loads.rows() == [(1, 2.5), (2, 1.25)]


def test_later_pages_have_the_record_path_of_the_first(loads: Loads) -> None:
    pages = ['{"data":[{"id":1},{"id":2}]}', '{"id":9,"data":[{"id":3}]}', '{"id":9,"data":[]}']
    for number, page in enumerate(pages):
        loads.write({f"{number}.json": page})
        loads.loaded(path=f"{number}.json")
    loads.write({"bare.json": '{"id":4}'})
    assert "RECORD_PATH = ''" in loads.follow_load_hint(path="bare.json")
    assert loads.rows() == [(1,), (2,), (3,), (4,)]


def test_a_contradicting_file_among_ambiguous_ones_is_named(loads: Loads) -> None:
    first_day(loads, "31/01/2024")
    loads.write({f"new/{n}.csv": f"id;v\n{n};01/02/2024\n" for n in range(2, 8)})
    loads.write({"new/us.csv": "id;v\n8;01/03/2024\n9;01/13/2024\n"})
    assert "'us.csv' requires DATE_ORDER MDY" in loads.follow_load_hint("--on-error", "continue", path="new")
    assert [day for _, day in loads.rows()[1:]] == [date(2024, 2, 1)] * 6


@pytest.mark.parametrize(
    ("first", "second", "widened"),
    [
        ("10", "2.5", "DECIMAL(38, 4)"),
        ("10", "007", "VARCHAR"),
        ("9007199254740993", "2.5", "DECIMAL(38, 4)"),
        ("2024-05-01", "2024-05-02 10:30:00", "TIMESTAMP"),
    ],
)
def test_the_statement_of_the_error_widens_a_column(loads: Loads, first: str, second: str, widened: str) -> None:
    first_day(loads, first)
    turn_off_evolution(loads)
    loads.write({"2.csv": f"id;v\n2;{second}\n"})
    loads.follow_load_hint()
    assert loads.types()["v"] == widened
    assert loads.sql(f"SELECT count(*) FROM t WHERE v IN ('{first}'::{widened}, '{second}'::{widened})") == [(2,)]


def test_a_leading_zero_makes_an_inferred_column_text_by_its_statement(loads: Loads) -> None:
    first_day(loads, "10")
    turn_off_evolution(loads)
    loads.write({"2.csv": "id;v\n2;007\n"})
    loads.follow_load_hint()
    assert loads.rows() == [(1, "10"), (2, "007")]


def test_no_statement_is_suggested_for_a_partition_column(loads: Loads) -> None:
    first_day(loads, "10", "--partition-by", "v")
    loads.write({"2.csv": "id;v\n2;2.5\n"})
    error = loads.failed()
    assert "BIGINT would change it" in error and "ALTER" not in error


def test_one_statement_widens_several_columns_for_a_late_row_of_an_upload(loads: Loads, tmp_path: Path) -> None:
    loads.folder = tmp_path
    row = '{"id":1,"Net Price":10,"tax":1}\n'
    loads.write({"1.ndjson": row})
    loads.loaded()
    turn_off_evolution(loads)
    loads.write({"2.ndjson": row * 1500 + '{"id":2,"Net Price":2.5,"tax":0.5}\n'})
    assert 'MODIFY COLUMN "Net Price" DECIMAL(38, 4), tax DECIMAL(38, 4)\n' in loads.follow_load_hint()
    assert loads.rows() == [(1, 10, 1)] * 1501 + [(2, 2.5, 0.5)]


def test_a_footer_is_remembered_for_files_in_which_it_could_be_data(loads: Loads) -> None:
    loads.write({"a.csv": "name,n\nA,1\nB,2\nTotal,3\n", "b.csv": "name,n\nC,5\nTotal,5\n", "c.csv": "name,n\nD,6\n"})
    for name in ["a.csv", "b.csv", "c.csv"]:
        assert "not skipped" not in loads.loaded(path=name)
    assert loads.rows() == [("A", 1), ("B", 2), ("C", 5), ("D", 6)]
