"""A guess about one column, or about the first records, never changes or drops other values silently."""

import io
import zipfile
from datetime import date
from typing import Any

import openpyxl
import pytest

from support.load_fixture import Loads, hinted_flags

# With this many rows, a file exceeds the sample of format detection, and then that of type inference.
SIZES = [1500, 6000]
PADDING = "x" * 200


def workbook(rows: list[list[Any]]) -> bytes:
    book, out = openpyxl.Workbook(), io.BytesIO()
    for row in rows:
        book.active.append(row)
    book.save(out)
    return out.getvalue()


def zipped(members: dict[str, Any]) -> bytes:
    out = io.BytesIO()
    with zipfile.ZipFile(out, "w") as archive:
        for name, content in members.items():
            archive.writestr(name, content)
    return out.getvalue()


@pytest.mark.parametrize("header", ["load;host;lat;day;version\n", ""])
def test_columns_keep_their_text_beside_converted_ones(loads: Loads, header: str) -> None:
    for name, rows in [("1.csv", 2), ("2.csv", 3)]:
        loads.write({name: header + "0,5;10.120.130.140;52.520;31.01.2025;3.1.12\n" * rows})
        assert ("stays text" in loads.loaded(path=name)) == (name == "1.csv")
    assert loads.rows() == [(0.5, "10.120.130.140", "52.520", date(2025, 1, 31), "3.1.12")] * 5


def test_the_type_of_a_column_resolves_its_values(loads: Loads) -> None:
    loads.write({"a.csv": 'n,day\n"2,10",7/20/45\n3,7/21/45\n'})
    loads.loaded()
    assert loads.rows()[0] == ("2,10", "7/20/45")
    loads.create("n DOUBLE, day DATE")
    comma = ["--format-options", "DECIMAL_SEPARATOR = ','"]
    assert "column 'n' are ambiguous" in loads.failed()
    assert "column 'day' are ambiguous" in loads.follow_load_hint(*comma)
    assert loads.rows()[0] == (2.1, date(2045, 7, 20))
    loads.sql("DROP TABLE t")
    assert "column 'n' are ambiguous" in loads.follow_load_hint("--types", "n=DOUBLE")
    assert loads.rows()[0] == (2.1, "7/20/45")


@pytest.mark.parametrize(("rows", "known"), [(SIZES[0], ""), (SIZES[1], ""), (SIZES[0], "INT"), (SIZES[0], "DOUBLE")])
def test_a_late_point_needs_the_separator(loads: Loads, rows: int, known: str) -> None:
    loads.write({"a.csv": "n;note\n" + f"7;{PADDING}\n" * rows + "12.000;x\n"})
    if known:
        loads.create(f"n {known}, note VARCHAR")
    loads.loaded(*hinted_flags(loads.failed())[:2])
    assert loads.sql("SELECT max(n) FROM t") == [(12000,)]


@pytest.mark.parametrize("source", ["{}", "(SELECT $1::DOUBLE FROM {})"])
def test_only_a_point_that_could_separate_thousands_is_ambiguous(loads: Loads, source: str) -> None:
    loads.write({"a.csv": "0.125\n1.25\n1.5000\n1234.500\n1.250\n-999.000\n"})
    loads.create("n DOUBLE")
    options = "FILE_FORMAT = (TYPE = CSV ERROR_ON_AMBIGUOUS_NUMBER = TRUE) ON_ERROR = CONTINUE"
    loads.sql(f"COPY INTO t FROM {source.format(loads.location)} {options}")
    assert loads.rows() == [(0.125,), (1.25,), (1.5,), (1234.5,)]


@pytest.mark.parametrize("rows", SIZES)
def test_a_late_copy_of_the_header_is_skipped(loads: Loads, rows: int) -> None:
    loads.write({"a.csv": ("n,note\n" + f"1,{PADDING}\n" * rows) * 2})
    loads.loaded()
    assert loads.sql("SELECT count(*), sum(n) FROM t") == [(2 * rows, 2 * rows)]


def test_a_copy_of_the_header_among_text_stops_the_load(loads: Loads) -> None:
    loads.write({"a.csv": ("name,note\n" + f"a,{PADDING}\n" * SIZES[0]) * 2})
    assert "SKIP_REPEATED_HEADERS" in loads.follow_load_hint("--header")
    assert len(loads.rows()) == 2 * SIZES[0]


def test_fixed_widths_are_remembered(loads: Loads) -> None:
    for name, gap in [("1.txt", 4), ("2.txt", 14), ("3.txt", 14)]:
        loads.write({name: "".join(f"2025-01-0{n}  fee{' ' * gap}25.00\n" for n in (1, 2, 3))})
    assert "differ from those of the other files" in loads.refused()
    loads.loaded(path="1.txt")
    assert "differ from those of earlier loads" in loads.failed(path="2.txt")
    loads.create("day DATE, item VARCHAR, debit DOUBLE, credit DOUBLE")
    loads.loaded("--format-options", "FIELD_WIDTHS = (12, 7, 10, 10)", path="1.txt")
    assert "differ" not in loads.loaded(path="3.txt")
    assert loads.sql("SELECT sum(debit), sum(credit) FROM t") == [(75, 75)]


@pytest.mark.parametrize("shop", ["TOTAL CARE AND REPAIR", "TOTAL 4 YOU"])
def test_a_row_that_starts_like_the_total_is_loaded(loads: Loads, shop: str) -> None:
    rows = [("ACME", 2), ("BEST", 3), (shop, 4)]
    loads.write({"a.txt": "".join(f"{name:24}{n:>6}\n" for name, n in [("SHOP", "AMOUNT"), *rows, ("TOTAL", 9)])})
    loads.loaded()
    assert loads.rows() == rows


def test_a_total_without_a_label_is_removed_by_its_hint(loads: Loads) -> None:
    loads.write({"a.xlsx": workbook([["part", "n"], ["axle", 2.5], ["cog", 3], [None, 5.5]])})
    loads.loaded(*hinted_flags(loads.refused())[:2])
    assert loads.rows() == [("axle", 2.5), ("cog", 3)]


def test_the_count_of_a_trailer_is_compared(loads: Loads) -> None:
    for trailer, differs in [("TRAILER,2", False), ("T,0004", False), ("EOF,20250131", False), ("TRAILER,3", True)]:
        loads.write({"a.csv": f'id,item,n\n1,"rear\naxle",5\n2,cog,6\n{trailer}\n'})
        output = loads.failed("--force") if differs else loads.loaded("--force")
        assert ("differs from the number of rows, 2" in output) == differs, trailer


@pytest.mark.parametrize("name", ["a.xlsx", "a.csv"])
def test_a_table_above_a_summary_is_not_a_title(loads: Loads, name: str) -> None:
    rows = [["part", "n"], *([f"p{n}", n] for n in range(6)), [], ["kind", "parts", "share"], ["a", 6, 0.5]]
    text = "".join(",".join(map(str, row)) + "\n" for row in rows)
    loads.write({name: workbook(rows) if name == "a.xlsx" else text})
    loads.loaded(*hinted_flags(loads.refused())[:2])
    assert len(loads.rows()) == 6
    loads.create("kind VARCHAR, parts INT, share DOUBLE")
    assert "two tables" in loads.loaded()
    assert loads.rows() == [("a", 6, 0.5)]


@pytest.mark.parametrize("kind", ["csv", "xlsx"])
def test_a_header_pattern_skips_preambles_of_any_length(loads: Loads, kind: str) -> None:
    def write(name: int, rows: list[list[Any]]) -> None:
        text = "".join(",".join(map(str, row)) + "\r\n" for row in rows)
        loads.write({f"{name}.{kind}": workbook(rows) if kind == "xlsx" else text})

    for n in range(3):
        write(n, [["Parts list"]] * n + [["id", "part"], [n, "cog"]])
    option, rows = "HEADER_PATTERN = '^id.part$'", [(n, "cog") for n in range(3)]
    assert "HEADER_PATTERN" in loads.refused()
    loads.loaded("--format-options", option)
    assert loads.rows() == rows
    loads.create("id INT, part VARCHAR")
    assert loads.copied(f"TYPE = {kind} {option}") == rows
    write(3, [["no", "part"], [3, "rim"]])
    assert "other lines above its header; it lacks 'id'" in loads.copy_error(f"TYPE = {kind} {option}")


def test_members_with_few_shared_columns_are_refused(loads: Loads) -> None:
    loads.write({"a.zip": zipped({"parts.csv": "id,part,n\n1,cog,2\n", "shops.csv": "id,shop,city\n1,Acme,Ulm\n"})})
    assert "mostly differ" in loads.refused()


def test_typed_dates_among_date_cells_are_dates(loads: Loads) -> None:
    loads.write({"a.xlsx": workbook([["id", "day"], [1, "31/01/2025"], [2, date(2025, 2, 3)]])})
    assert "both date cells and text" in loads.loaded()
    assert loads.rows() == [(1, date(2025, 1, 31)), (2, date(2025, 2, 3))]


def test_workbooks_with_unusual_part_names_are_recognized(loads: Loads) -> None:
    book = zipfile.ZipFile(io.BytesIO(workbook([["id", "n"], [1, 2]])))
    parts = {name: book.read(name) for name in book.namelist()}
    loads.write({"a.xlsx": zipped({name.replace("/", "\\"): part for name, part in parts.items()})})
    loads.write({"b.xlsx": zipped({"sheet1.xml": parts["xl/worksheets/sheet1.xml"]} | parts)})
    loads.loaded()
    loads.write({"c.xlsx": zipped({"notes.txt": "draft"} | parts)})
    loads.loaded("--format", "xlsx", path="c.xlsx")
    assert loads.rows() == [(1, 2)] * 3


def test_xml_may_have_two_byte_order_marks(loads: Loads) -> None:
    text = '\ufeff\ufeff<?xml version="1.0"?>\n<parts><part id="1"/><part id="2"/></parts>'
    loads.write({"a.xml": text, "b.xml": text.encode("utf-16-le")})
    loads.loaded()
    assert len(loads.rows()) == 4
