"""What `init` and `load` ask about the layout of an export, and the tables and names that users bring."""

import io
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import openpyxl
import pytest

from support.init_fixture import Project, start_project
from support.load_fixture import SHELL_WORD, hinted_flags

pytestmark = pytest.mark.own_server

FLAT = "{table}.txt"
APPEND = ("--kind", "append")
QUOTED_PARTS = "1|^Alder^|^hinge|pin^\n2|^Birch^|^bolt|nut^\n3|^Cedar^|^rivet|cap^\n"


@pytest.fixture
def project(tmp_path: Path) -> Iterator[Project]:
    with start_project(tmp_path) as project:
        yield project


def proposed_flags(output: str, table: str) -> list[str]:
    """The first flag that the question about a table offers."""
    line = next(line for line in output.splitlines() if line.startswith(f"error: table {table}:"))
    return shlex.split(re.findall(rf"--header={SHELL_WORD}|--format-options {SHELL_WORD}", line)[0])


def workbook(number_format: str = "General", **sheets: list[list[object]]) -> bytes:
    book, content = openpyxl.Workbook(), io.BytesIO()
    del book["Sheet"]
    for name, rows in sheets.items():
        sheet = book.create_sheet(name)
        for row in rows:
            sheet.append(row)
        for cell in sheet["B"]:
            cell.number_format = number_format
    book.save(content)
    return content.getvalue()


def test_a_question_shows_the_rows_and_its_answer_applies_to_one_table(project):
    project.write({"regions.txt": "Region\tManager\nNorth\tAda\nSouth\tBen\n", "parts.txt": QUOTED_PARTS})
    output = project.init(*APPEND, tables=FLAT, status=1)
    assert re.search(r"detected: TYPE = CSV .*\n +Region +\| Manager\n +North +\| Ada\n", output), output
    assert proposed_flags(output, "regions") == ["--header=regions=no"]
    assert proposed_flags(output, "parts") == ["--format-options", "parts: QUOTE = '^'"]
    project.init(*APPEND, "--header=regions=yes", *proposed_flags(output, "parts"), tables=FLAT)
    project.apply()
    project.expect("SELECT manager FROM shop.regions", ("Ada",), ("Ben",))
    project.expect("SELECT c3 FROM shop.parts", ("bolt|nut",), ("hinge|pin",), ("rivet|cap",))
    assert "unknown table 'region'" in project.init(*APPEND, "--header=region=yes", tables=FLAT, status=1)


def test_load_asks_and_a_table_remembers_the_answer(project):
    project.write({"first.txt": QUOTED_PARTS, "later.txt": "4|^Elm^|^washer^\n"})
    first, later = ("load", "export/first.txt", "--into"), ("load", "export/later.txt", "--into")
    assert "QUOTE = '^'" in hinted_flags(project.stevedore(*first, "parts", status=1))
    project.stevedore(*first, "parts", "--format-options", "QUOTE = '^'")
    project.stevedore(*later, "parts")
    project.expect("SELECT c2 FROM parts", ("Alder",), ("Birch",), ("Cedar",), ("Elm",))


def test_a_table_of_whole_lines_keeps_getting_them(project):
    project.write({"a.txt": "no~maker~name\n1~Alder~hinge\n2~Birch~bolt\n"})
    project.sql('CREATE TABLE lines ("no~maker~name" VARCHAR)')
    project.stevedore("load", "export/a.txt", "--into", "lines")
    project.expect("SELECT * FROM lines", ("1~Alder~hinge",), ("2~Birch~bolt",))
    project.stevedore("load", "export/a.txt", "--into", "parts")
    project.expect("SELECT no, name FROM parts", (1, "hinge"), (2, "bolt"))


def test_columns_names_the_fields_of_new_and_existing_tables(project):
    project.write({"a.txt": "1|01234|NA|\n2|56789|5|\n", "b.txt": "7,3\n", "named.txt": "id,n\n1,2\n"})
    load = ("load", "--into", "t", "--columns")
    project.stevedore(*load, "id,zip,n", "--types", "id=INT", "export/a.txt")
    project.stevedore(*load, "n,id", "--on-warning", "continue", "export/b.txt")
    project.expect("SELECT * FROM t", (1, "01234", None), (2, "56789", 5), (3, None, 7))
    assert "seems to have a header" in project.stevedore(*load, "id,n", "export/named.txt", status=1)
    assert "has 2 fields" in project.stevedore(*load, "id,zip,n", "export/b.txt", status=1)


def test_a_value_after_the_delimiter_that_ends_each_line_holds_its_file(project):
    rows = "".join(f"{n}|x|\n" for n in range(3000))
    project.write({"a.txt": "1|a|\n2|b|\n", "b.txt": rows + "5|e|more\n"})
    load = ("load", "--into", "t", "--columns", "id,name")
    assert "c3" not in project.stevedore(*load, "export/a.txt")
    assert "held for extra_fields" in project.stevedore(*load, "export/b.txt", status=1)
    project.expect("SELECT count(*) FROM t", (2,))


def test_init_checks_a_key_among_the_given_names(project):
    project.write({"stock/2026-03-01.txt": "1,5\n1,6\n"})
    flags = ("--kind", "snapshots", "--file-order", "YYYY-MM-DD", "--columns", "stock=id,n", "--key")
    assert "correct the file" in project.init(*flags, "id", status=1)
    project.init(*flags, "n")
    project.apply()
    project.expect("SELECT n FROM shop.stock", (5,), (6,))


def test_an_existing_table_gets_only_a_pipe(project):
    project.sql("CREATE DATABASE shop")
    project.sql("CREATE TABLE shop.parts (no INT NOT NULL, price DECIMAL(9, 3))")
    project.sql("CREATE TABLE shop.makers (name VARCHAR, id SMALLINT)")
    project.sql("CREATE TABLE shop.bins (place INT, size INT)")
    files = {"parts/1.txt": "1|2.5|\n2|3|\n", "makers/1.txt": "id,name\n1,Alder\n", "bins/1.txt": "a,b\n1,2\n"}
    project.write(files | {"Two/1.txt": "id\n1\n", "two/1.txt": "id\n2\n"})
    output = project.init(*APPEND, status=1)
    assert "names no column of shop.bins" in output
    assert "would both load into table two" in output
    project.init(*APPEND, "--exclude", "Two/**", "--header=bins=no", "--format-options", "bins: SKIP_HEADER = 1")
    defined = [name for name, script in project.scripts().items() if "CREATE OR ALTER TABLE" in script.read_text()]
    assert defined == ["two"]
    project.apply()
    project.expect("SELECT no, price::VARCHAR FROM shop.parts", (1, "2.500"), (2, "3.000"))
    project.expect("SELECT * FROM shop.makers", ("Alder", 1))
    project.expect("SELECT * FROM shop.bins", (1, 2))
    project.write({"parts/2.txt": "3|4|x\n"})
    project.expect_held("parts/2.txt")


def test_a_change_table_of_the_user_needs_the_columns_that_the_pipe_computes(project):
    project.write({"stock/2026-03-01.csv": "id,n\n1,5\n", "stock/2026-03-02.csv": "id,n\n1,6\n"})
    project.sql("CREATE DATABASE shop")
    project.sql("CREATE TABLE shop.stock_snapshots (id INT, n TINYINT)")
    flags = ("--kind", "snapshots", "--file-order", "YYYY-MM-DD")
    assert "_file_date" in project.init(*flags, status=1)
    columns = "_file_date DATE NOT NULL, id INT, n TINYINT"
    project.sql(f"CREATE OR REPLACE TABLE shop.stock_snapshots ({columns})")
    project.init(*flags)
    project.apply()
    project.expect("SELECT id, n FROM shop.stock", (1, 6))


def test_the_sheets_of_a_workbook_share_a_header_and_keep_their_zeros(project):
    sheets = {"sites": [["id", "zip"], [1, 1234], [2, 56789]], "buyers": [["Buyer", "Area"], ["Ada", "North"]]}
    project.write({"book.xlsx": workbook("00000", **sheets)})
    project.init(*APPEND, source="export/book.xlsx", tables="{table}")
    project.apply()
    project.expect("SELECT zip FROM shop.sites", ("01234",), ("56789",))
    project.expect("SELECT * FROM shop.buyers", ("Ada", "North"))
    project.stevedore("load", "export/book.xlsx", "--tables", "{table}", "--into", "loaded")
    project.expect("SELECT zip FROM loaded.sites", ("01234",), ("56789",))


@pytest.mark.parametrize("position", [3, 2500])
def test_a_column_that_stays_text_names_the_value_and_its_remedy(project, position):
    project.write({"stays.txt": "id,ward\n" + "".join(f"{i},{'n.d.' if i == position else i}\n" for i in range(3000))})
    output = project.stevedore("load", "export/stays.txt", "--into", "untyped")
    remedy = re.search(r"'ward'.*--format-options .(NULL_IF = \('n.d.'\))", output)
    assert remedy, output
    project.stevedore("load", "export/stays.txt", "--into", "typed", "--format-options", remedy[1])
    project.expect("SELECT max(ward), count(ward) FROM typed", (2999, 2999))


def test_a_pattern_selects_the_files_of_a_single_table(project):
    project.write({"1.csv": "id,n\n1,5\n", "2.json": '{"other": true}\n'})
    init = ("init", "export", "--into", "shop.t", *APPEND)
    assert "--pattern" in project.stevedore(*init, status=1)
    project.stevedore(*init, "--pattern", ".*[.]csv")
    project.apply()
    project.expect("FROM shop.t", (1, 5))


def test_a_late_legacy_byte_is_not_blamed_on_a_stated_dialect(project):
    project.write({"1.txt": b"~1~^~Alder, pale~^~Elm~^1.5\n" * 30_000 + b"~2~^~Entr\xe9e~^~Elm~^2\n"})
    options = "FIELD_DELIMITER = '^' QUOTE = '~'"
    load = ("load", "export/1.txt", "--header=no", "--format-options", options, "--into")
    error = project.stevedore(*load, "t", status=1)
    assert "ENCODING = 'windows-1252'" in error and "delimiter looks like" not in error


def test_a_header_among_files_of_text_without_one_is_reported(project):
    project.sql("CREATE TABLE groups (code VARCHAR, label VARCHAR)")
    project.write({"1.csv": "a,Alder\n", "2.csv": "Code,label\nb,Birch\n"})
    load = ("--into", "groups", "--header=no")
    assert "names of the columns" not in project.stevedore("load", "export/1.csv", *load)
    assert "names of the columns" in project.stevedore("load", "export/2.csv", *load)
