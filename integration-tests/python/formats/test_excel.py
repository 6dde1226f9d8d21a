"""Excel workbooks: cell values, the layouts of reports, and files that cannot be read."""

import functools
import gzip
import io
import zipfile
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal

import openpyxl
import pytest
import xlwt
from openpyxl.utils.datetime import MAC_EPOCH, WINDOWS_EPOCH

from stevedore_server import Server
from support.data.archive_files import zip_of
from support.load_fixture import Loads

HEADED = "TYPE = XLSX PARSE_HEADER = TRUE"
COLUMNS = "id INT, item VARCHAR, day DATE"
NAMES = ("id", "item", "day")
ROWS = [(1, "bolt", date(2024, 5, 1)), (2, "nut", None)]
TABLE = [NAMES, *ROWS]
SHEET = "xl/worksheets/sheet1.xml"


def workbook(prepare=None, **sheets):
    book = openpyxl.Workbook()
    book.remove(book.active)
    for name, rows in sheets.items():
        sheet = book.create_sheet(name)
        for row in rows:
            sheet.append(row)
    if prepare:
        prepare(book)
    book.save(buffer := io.BytesIO())
    return buffer.getvalue()


def legacy_workbook(is_1904=False, **sheets):
    """A cell is a value, or a value and its number format."""
    book = xlwt.Workbook()
    book.dates_1904 = is_1904
    styles = functools.cache(lambda code: xlwt.easyxf(num_format_str=code))
    for name, rows in sheets.items():
        sheet = book.add_sheet(name)
        for row, cells in enumerate(rows):
            for column, cell in enumerate(cells):
                default = "yyyy-mm-dd" if isinstance(cell, date) else "General"
                value, code = cell if isinstance(cell, tuple) else (cell, default)
                sheet.write(row, column, value, styles(code))
    book.save(buffer := io.BytesIO())
    return buffer.getvalue()


def parts_of(rows):
    with zipfile.ZipFile(io.BytesIO(workbook(Orders=rows))) as archive:
        return {name: archive.read(name).decode() for name in archive.namelist()}


def edited(old, new, part=SHEET, rows=TABLE):
    parts = parts_of(rows)
    assert old in parts[part]
    return zip_of(parts | {part: parts[part].replace(old, new, 1)})


def with_shared_strings(strings, rows=""):
    sheet = f"<worksheet><sheetData>{rows}</sheetData></worksheet>"
    return zip_of(parts_of([]) | {SHEET: sheet, "xl/sharedStrings.xml": f"<sst>{strings}</sst>"})


@pytest.mark.parametrize(("epoch", "iso_dates"), [(WINDOWS_EPOCH, False), (MAC_EPOCH, False), (WINDOWS_EPOCH, True)])
def test_cells_keep_their_values_and_types(loads, epoch, iso_dates):
    def prepare(book):
        book.epoch, book.iso_dates = epoch, iso_dates

    at = datetime(2024, 5, 1, 23, 59, 59, 123000, timezone.utc)
    same = {"n": 7, "code": "1.10", "ok": True, "day": date(1999, 12, 31), "text": ' "é",\tC:\\new\n', "mark": "\\N"}
    cells = same | {"price": 4.35 * 3, "at": at.replace(tzinfo=None), "t": time(13, 45), "took": timedelta(hours=36)}
    loads.write({"a.xlsx": workbook(prepare, Orders=[list(cells), list(cells.values())])})
    loads.loaded()
    assert loads.rows() == [(*same.values(), Decimal("13.05"), at, "13:45:00", "36:00:00")]


@pytest.mark.parametrize("comment", ["", "<!-- not plain -->"])
def test_a_unit_in_a_number_format_does_not_make_a_date(loads, comment):
    def prepare(book):
        for cell, code in zip(book["Orders"][2], ["#,##0.00 EUR", "0.00 kg", "yyyy-mm-dd 00:00"], strict=True):
            cell.number_format = code

    content = workbook(prepare, Orders=[("price", "weight", "day"), (12.5, 0.25, 45413)])
    with zipfile.ZipFile(io.BytesIO(content)) as archive:
        parts = {name: archive.read(name).decode() for name in archive.namelist()}
    loads.write({"a.xlsx": zip_of(parts | {SHEET: comment + parts[SHEET]})})
    loads.loaded()
    assert loads.rows() == [(12.5, 0.25, date(2024, 5, 1))]


LAYOUTS = {
    "title": ([["Orders of May"], [], *TABLE], "SKIP_HEADER = 2"),
    "parameters": ([["Period:", "May"], ["Printed:", date(2024, 6, 1)], [], *TABLE], "RANGE = 'A4'"),
    "subtitle": ([["Orders"], ["Printed", date(2024, 6, 1)], *TABLE], "SKIP_HEADER = 2"),
    "margin": ([["Orders of May"], [], *[(None, None, *row) for row in TABLE]], "RANGE = 'C3:Z100'"),
    "empty rows": ([[], NAMES, [], ROWS[0], ["", " "], ROWS[1], [None] * 5 + [" "]], ""),
    "total": ([*TABLE, [], ["Total", "=COUNTA(B2:B3)"]], "SKIP_FOOTER = 1"),
    "pages": ([NAMES, ROWS[0], NAMES, ROWS[1]], "SKIP_REPEATED_HEADERS = TRUE"),
    "error": ([NAMES, ROWS[0], (2, "nut", "#N/A")], "NULL_IF = ('#N/A')"),
}


@pytest.mark.parametrize("layout", LAYOUTS)
def test_layouts_are_detected_or_declared(loads, layout):
    rows, options = LAYOUTS[layout]
    loads.write({"a.xlsx": workbook(Orders=rows)})
    loads.loaded()
    assert (tuple(loads.types()), loads.rows()) == (NAMES, ROWS)
    loads.create(COLUMNS)
    assert loads.copied(f"{HEADED} {options}") == ROWS


@pytest.mark.parametrize(
    ("names", "rows", "is_proven"),
    [
        (("region", date(2024, 1, 1), date(2024, 2, 1)), [("North", 1, 2), ("South", 3, 4)], True),
        (("name", "team"), [("Ann", "Red"), ("Bo", None), ("Cy", None)], False),
    ],
)
def test_unusual_headers_are_found_below_a_title(loads, names, rows, is_proven):
    loads.write({"a.xlsx": workbook(Report=[["Annual report"], [], names, *rows])})
    if is_proven:
        loads.loaded()
    else:
        assert "line 3 ('name, team') is assumed to be the header" in loads.refused()
        loads.loaded("--header")
    assert (list(loads.types()), loads.rows()) == (list(map(str, names)), rows)


def test_columns_by_position_do_not_shift_when_some_are_empty(loads):
    loads.write({"a.xlsx": workbook(Orders=[NAMES, [None, "nut"]])})
    for options in ["SKIP_HEADER = 1", "RANGE = 'A2:C2'"]:
        loads.create(COLUMNS)
        assert loads.copied(f"TYPE = EXCEL {options}") == [(None, "nut", None)]


def test_totals_and_errors_are_found_beyond_the_sample(loads):
    rows = [(n, n / 4) for n in range(1500)]
    parts = parts_of([["Sales report"], ("id", "amount"), *rows, (1500, "#DIV/0!"), ("Total", 281062.5)])
    loads.write({"export": zip_of({"xl/media/image1.png": bytes(300_000)} | parts, zipfile.ZIP_STORED)})
    notes = loads.loaded()
    assert loads.rows() == [*rows, (1500, None)]
    assert all(text in notes for text in ["Sales report", "Total", "#DIV/0!"]), notes


def test_cells_beside_the_table_are_not_dropped_silently(loads):
    rows = [[None, "id"], *[[None, n] for n in range(1000)]]
    for last, message in [(["x", 1], "cell A1002 is to the left"), ([None, 1, "x"], "expected 1 column, found 2")]:
        loads.write({"a.xlsx": workbook(Orders=[*rows, last])})
        loads.create("id INT")
        assert message in loads.follow_copy_hint(HEADED)
        assert len(loads.rows()) == 1001


def test_sheets(loads):
    def hide(book):
        book["Old"].sheet_state = "hidden"
        book.active = 2

    loads.write({"a.xlsx": workbook(hide, Old=TABLE[:2], Empty=[], Orders=TABLE)})
    assert "unread_parts" in loads.follow_load_hint()
    assert loads.rows() == ROWS
    loads.create(COLUMNS)
    loads.loaded("--format-options", "SHEET = 'Old'")
    assert loads.rows() == ROWS[:1]
    loads.create(COLUMNS)
    assert loads.copied(f"{HEADED} SHEET = 'ORDERS'") == ROWS
    loads.create(COLUMNS)
    assert "which has: Empty, Orders, Old" in loads.follow_copy_hint(f"{HEADED} SHEET = 'June'")


def test_a_cover_sheet_is_passed_over(loads):
    loads.write({"a.xlsx": workbook(About=[["Exported from the shop"]], Orders=TABLE)})
    assert "not About" in loads.loaded()
    assert loads.rows() == ROWS


def test_formulas_merged_cells_and_long_numbers_stop_the_load(loads):
    rows = [("id", "n"), (1, "=A2*2"), (2, 2**53), (3,)]
    loads.write(
        {
            "a.xlsx": workbook(lambda book: book["Orders"].merge_cells("B3:B4"), Orders=rows),
            "b.xlsx": edited("<v>8</v>", "<f>A2*2</f><v>8</v>", rows=[rows[0], (4, 8)]),
        }
    )
    assert "held for cell_values" in loads.failed()
    notes = loads.loaded("--on-warning", "abort except (cell_values)")
    assert loads.rows() == [(1, None), (2, 2**53), (3, None), (4, 8)]
    assert all(text in notes for text in ["result, such as B2", "such as B3 are exact", "such as B3:B4"]), notes


@pytest.mark.parametrize(("awaits_calculation", "other", "is_held"), [(1, 0, True), (1, 4, False), (0, 0, False)])
def test_formulas_that_were_never_calculated_are_held(loads, awaits_calculation, other, is_held):
    parts = parts_of([("id", "n"), (1, 77), (2, 88)])
    for placeholder, result in [(77, 0), (88, other)]:
        parts[SHEET] = parts[SHEET].replace(f"<v>{placeholder}</v>", f"<f>A2*2</f><v>{result}</v>")
    book = parts["xl/workbook.xml"].replace('fullCalcOnLoad="1"', f'fullCalcOnLoad="{awaits_calculation}"')
    loads.write({"a.xlsx": zip_of(parts | {"xl/workbook.xml": book})})
    if is_held:
        assert "held for uncalculated_formulas: formulas such as B2" in loads.failed()
    else:
        assert "never calculated" not in loads.loaded()


@pytest.mark.parametrize("footer", ["SKIP_FOOTER = 1", "FOOTER_PATTERN = '^Total'"])
def test_formulas_in_a_skipped_footer_are_ignored(loads, footer):
    loads.create("id INT, n INT")
    loads.write({"a.xlsx": workbook(Orders=[("id", "n"), (1, 7), (2, "=B2"), ("Total", "=SUM(B2:B3)")])})
    assert "such as B3" in loads.copy_error(f"TYPE = XLSX {footer}")
    loads.write({"a.xlsx": workbook(Orders=[("id", "n"), (1, 7), (2, 8), ("Total", "=SUM(B2:B3)")])})
    assert loads.copied(f"TYPE = XLSX {footer}") == [(1, 7), (2, 8)]


def test_the_error_explains_how_to_load_every_sheet(loads):
    loads.write({"a.xlsx": workbook(Orders=[("id", "n"), (1, 7)], More=[("n", "id"), (8, 2)])})
    loads.create("id INT, n INT")
    assert "SHEET_PATTERN = '.*'" in loads.copy_error("TYPE = XLSX")
    assert """answer, add --format-options "SHEET_PATTERN = '.*'\"""" in loads.failed()
    for _ in range(2):
        assert loads.copied("TYPE = XLSX SHEET_PATTERN = '.*'") == [(1, 7), (2, 8)]
    assert [row[1] for row in loads.sql(f"VERIFY t FROM {loads.location}")] == ["ok"]


def test_sheets_can_still_be_appended_one_by_one(loads):
    loads.write({"a.xlsx": workbook(Orders=[("id", "n"), (1, 7)], More=[("id", "n"), (2, 8)])})
    loads.create("id INT, n INT")
    loads.copied("TYPE = XLSX SHEET = 'Orders'")
    assert loads.copied("TYPE = XLSX SHEET = 'More'", "FORCE = TRUE ON_CHANGE = APPEND") == [(1, 7), (2, 8)]


def regions(**more):
    def hide(book):
        book["Region old"].sheet_state = "hidden"

    sheets = {"Notes": [("read me",)], "Region old": [("id",), (9,)], "Region empty": []}
    return workbook(hide, **sheets, **{"Region N": [("id",), (1,), (2,)], "Region S": [("id",), (3,)]} | more)


def test_a_pattern_selects_visible_sheets_whose_rows_know_their_sheet(loads):
    loads.write({"a.xlsx": regions()})
    loads.create("id INT, sheet VARCHAR")
    query = f"SELECT id, metadata$sheet_name FROM {loads.location}"
    loads.sql(f"COPY INTO t FROM ({query}) FILE_FORMAT = ({HEADED} SHEET_PATTERN = 'Region .*')")
    assert loads.rows() == [(1, "Region N"), (2, "Region N"), (3, "Region S")]
    assert loads.sql("SELECT count(DISTINCT source$row) FROM t") == [(3,)]
    filtered = f"{query} (FILE_FORMAT => ({HEADED} SHEET_PATTERN = 'Region .*')) WHERE metadata$sheet_name = 'Region S'"
    assert loads.sql(filtered) == [("3", "Region S")]
    loads.sql("REVERT FILE 'a.xlsx' IN t")
    assert loads.rows() == []


def test_a_bad_sheet_or_pattern_loads_nothing(loads):
    loads.write({"a.xlsx": regions(**{"Region W": [("id",), ("x",)]})})
    loads.create("id INT")
    assert "sheet 'Region W'" in loads.copy_error(f"{HEADED} SHEET_PATTERN = 'Region .*'")
    assert "matches no sheet" in loads.copy_error(f"{HEADED} SHEET_PATTERN = 'Region'")
    assert "exclude each other" in loads.copy_error(f"{HEADED} SHEET_PATTERN = '.*' SHEET = 'Notes'")
    assert loads.rows() == []


def test_load_infers_types_from_all_selected_sheets(loads):
    loads.write({"a.xlsx": workbook(N=[("id", "amount"), (1, 2)], S=[("id", "amount"), (2, 2.5)])})
    for _ in range(2):
        loads.loaded("--format-options", "SHEET_PATTERN = '.*'")
        assert loads.rows() == [(1, 2), (2, 2.5)]


def test_tables_makes_a_table_of_each_sheet(loads, database):
    sheets = {"Order Items": TABLE, "Customer's": [("name", "age"), ("Ada", 36)], "Blank": []}
    loads.write({"a.xlsx": workbook(**sheets)})
    for _ in range(2):
        result = loads.server.load(loads.folder / "a.xlsx", "--tables", "{table}", "--into", database)
        assert result.returncode == 0 and "warning" not in result.stderr, result.stderr
        assert loads.sql("SELECT * FROM order_items ORDER BY 1") == ROWS
        assert loads.sql("SELECT * FROM customer_s") == [("Ada", 36)]
    missed = loads.server.load(loads.folder / "a.xlsx", "--tables", "{table}.csv", "--into", database)
    assert "the sheets are: Order Items" in missed.stderr


def test_value_formats_apply_only_to_text_cells(loads):
    loads.write({"a.xlsx": workbook(Orders=[(1.234, date(2024, 5, 1)), ("1.234,5", "02.05.2024")])})
    loads.create("amount DOUBLE, day DATE")
    rows = loads.copied("TYPE = XLSX DECIMAL_SEPARATOR = ',' DATE_FORMAT = 'DD.MM.YYYY'")
    assert rows == [(1.234, date(2024, 5, 1)), (1234.5, date(2024, 5, 2))]


def test_errors_name_the_sheet_and_its_row(loads):
    loads.write({"a.xlsx": workbook(Orders=[[], NAMES, (1, "two\nlines"), [], ("#REF!", "nut")])})
    loads.create(COLUMNS)
    assert "row 5: sheet 'Orders': invalid value '#REF!'" in loads.copy_error(HEADED)
    assert loads.copied(HEADED, "ON_ERROR = CONTINUE") == [(1, "two\nlines", None)]


@pytest.mark.parametrize("file_format", ["TYPE = CSV SKIP_HEADER = 1", "TYPE = PARQUET"])
def test_another_type_is_corrected_by_the_hint(loads, file_format):
    loads.write({"a.xlsx": workbook(Orders=TABLE)})
    loads.create(COLUMNS)
    assert "TYPE = XLSX" in loads.follow_copy_hint(file_format)
    assert loads.rows() == ROWS


def test_declared_dimensions_are_ignored(loads):
    loads.write({"a.xlsx": edited('"A1:C3"', '"A1:XFD1048576"'), "b.xlsx": edited('"A1:C3"', '"A1"')})
    loads.create(COLUMNS)
    assert loads.copied(HEADED) == [ROWS[0], ROWS[0], ROWS[1], ROWS[1]]


@pytest.mark.parametrize("is_1904", [False, True])
def test_a_legacy_workbook_loads_like_a_current_one(loads, is_1904):
    long_text = "é€" * 9000
    rows = [("id", "zip", "weight", "day", "note"), (1, (1234, "00000"), (2.5, "0.0 kg"), date(2024, 5, 1), long_text)]
    rows += [(2, (98765, "00000"), (3, "0.0 kg"), None, "nut")]
    loads.write({"a.xls": legacy_workbook(is_1904, Empty=[], Orders=[["Orders in May"], [], *rows])})
    loads.loaded()
    assert loads.rows() == [(1, "01234", 2.5, date(2024, 5, 1), long_text), (2, "98765", 3, None, "nut")]


def test_both_kinds_of_workbook_load_together(loads):
    loads.write({"a.xls": legacy_workbook(Orders=TABLE[:2]), "b.xlsx": workbook(Orders=TABLE[::2])})
    loads.create(COLUMNS)
    assert loads.copied(HEADED) == ROWS


def test_text_with_the_extension_of_a_legacy_workbook_is_text(loads):
    loads.write({"a.xls": "id\titem\n1\tbolt\n"})
    loads.loaded()
    assert loads.rows() == [(1, "bolt")]


def unreadable_files():
    compound, good = bytes.fromhex("d0cf11e0a1b11ae1") + bytes(1016), zip_of(parts_of(TABLE), zipfile.ZIP_STORED)
    long_string, cell = f"<si><t>{'x' * 1_000_000}</t></si>", '<c t="s"><v>0</v></c>'
    font = f'<fonts><font><name val="{"x" * 1_000_000}"/></font></fonts>'
    styles = "<cellXfs>" + '<xf fontId="0"/>' * 5000 + "</cellXfs>"
    return [
        ("it is an encrypted workbook", compound + "EncryptedPackage".encode("utf-16-le")),
        ("truncated", legacy_workbook(Orders=TABLE)[:-700]),
        ("memory_budget", legacy_workbook(Orders=[["x" * 30_000] * 10] * 100)),
        ("memory_budget", legacy_workbook(Orders=[[1] * 256, *[[]] * 60_000, [1]])),
        ("(.xlsb)", zip_of({"[Content_Types].xml": "<Types/>", "xl/workbook.bin": "\x83\x01"})),
        ("(.ods)", zip_of({"mimetype": "application/vnd.oasis.opendocument.spreadsheet"}, zipfile.ZIP_STORED)),
        ("Excel 4 or older", b"\x09\x04\x06\x00\x00\x00\x10\x00\x00\x00"),
        ("not an Excel workbook", zip_of({"a.xlsx": good})),
        ("TYPE = CSV", b"id,item\n1,bolt\n"),
        ("gzip", gzip.compress(good)),
        ("truncated", good[:-200]),
        ("checksum", good.replace(b"<v>45413", b"<v>45414")),
        ("xl/styles.xml", edited("<styleSheet", "<<", "xl/styles.xml")),
        ("cell A1 is out of place", edited('r="A3"', 'r="A1"')),
        ("after cell C2", edited('r="A3"', 'r="A99999999"')),
        ("nested too deeply", edited("<sheetData>", "<a>" * 1000)),
        ("a cell or tag is larger", edited("<v>2", "<v>" + "0" * 5_000_000)),
        ("max_decompressed_bytes", edited("<sheetData>", " " * 21_000_000)),
        ("max_record_bytes", with_shared_strings(long_string, f"<row>{cell * 1000}</row>")),
        ("memory_budget", with_shared_strings(long_string * 18)),
        ("memory_budget", zip_of(parts_of(TABLE) | {"xl/styles.xml": f"<styleSheet>{font}{styles}</styleSheet>"})),
    ]


def test_unreadable_files_fail_with_their_cause(tmp_path):
    limits = ["--memory-budget", "64MiB", "--max-decompressed-bytes", "20000000"]
    with Server(tmp_path / "data", allow_fs=[tmp_path], arguments=limits) as server, server.connect() as connection:
        loads = Loads(server, connection, "default", tmp_path / "files")
        loads.create(COLUMNS)
        for cause, content in unreadable_files():
            loads.write({"a.xlsx": content})
            error = loads.copy_error(HEADED)
            assert cause in error and "a.xlsx" in error, error
        loads.write({"b.xlsx": workbook(Orders=TABLE)})
        assert loads.copied(HEADED, "ON_ERROR = SKIP_FILE") == ROWS
