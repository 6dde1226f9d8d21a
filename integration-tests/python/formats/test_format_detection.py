"""Format detection never drops or misplaces a line silently: titles, headers, side files, and text that is no table."""

import gzip
from pathlib import Path
from typing import Any

import pytest

from stevedore_server import error_of, run
from support.load_fixture import Loads

HEADER = "id,part,day\n"
ROWS = "1,axle,2025-01-01\n2,cog,2025-01-02\n"


@pytest.mark.parametrize("flags", [[], ["--header=no"]])
def test_sparse_first_rows_are_loaded(loads: Loads, flags: list[str]) -> None:
    loads.write({"a.csv": "1,,\n2,,\n3,cog,7\n4,rim,8\n5,rim,9\n"})
    loads.loaded(*flags)
    assert [row[0] for row in loads.rows()] == [1, 2, 3, 4, 5]


@pytest.mark.parametrize("header", ["id,n\n", ""])
def test_a_line_of_only_delimiters_is_skipped_with_a_note(loads: Loads, header: str) -> None:
    loads.write({"a.csv": f"{header}1,2\n,\n3,4\n"})
    assert "lines of only delimiters were skipped" in loads.loaded()
    assert loads.rows() == [(1, 2), (3, 4)]
    loads.loaded("--force", "--format-options", "EMPTY_FIELD_AS = FIELD_DEFAULT")
    assert loads.rows().count((None, None)) == 1


def test_short_first_rows_fail_or_load_with_the_flag_of_the_note(loads: Loads) -> None:
    loads.write({"a.csv": "1,cog\n" + "2,rim,5,x\n" * 9})
    result = loads.load()
    option = "ERROR_ON_COLUMN_COUNT_MISMATCH = FALSE"
    assert result.returncode == 1 and "line 1" in result.stderr and f"--format-options '{option}'" in result.stderr
    loads.loaded("--format-options", option)
    assert len(loads.rows()) == 10


def test_a_title_is_skipped_with_a_note_but_not_without_a_header(loads: Loads) -> None:
    loads.write({"a.csv": "Parts list,,\n" + HEADER + ROWS})
    assert "line 1 ('Parts list') is skipped as a title" in loads.loaded("--dry-run")
    assert "line 1 ('Parts list') may be data" in loads.refused("--header=no")
    loads.loaded("--header=no", "--format-options", "SKIP_HEADER = 0")
    assert len(loads.rows()) == 4


def test_a_guessed_header_is_reported_with_its_flag(loads: Loads) -> None:
    loads.write({"a.csv": "axle,Ulm,red\ncog,Rome,blue\nrim,Bern,green\n"})
    assert "assumed to be the header; use --header=no to load it as a row" in loads.refused()
    assert "assumed" not in loads.loaded("--header=no")
    assert len(loads.rows()) == 3


ODD_FILES = {
    "no header": ("part", "3,rim,2025-01-03\n4,rim,2025-01-04\n"),
    "title": ("titled.csv", "Parts list\n" + HEADER + ROWS),
    "delimiter": ("semicolons.csv", (HEADER + ROWS).replace(",", ";")),
    "readme": ("README.txt", "Nightly export\nAsk the data team\n"),
    "checksum": ("parts.md5", "0123456789abcdef0123456789abcdef  parts.csv\n"),
    "binary": ("parts.bin", b"\n\x12query-17\x02\n\x04lake\x02id\x07integer\x00\x03"),
    "json": ("meta", '{"files": 2}\n'),
}


@pytest.mark.parametrize("others", [1, 80])
@pytest.mark.parametrize("odd", ODD_FILES)
def test_a_file_that_differs_is_named(loads: Loads, odd: str, others: int) -> None:
    name, content = ODD_FILES[odd]
    loads.write({f"{n:03}.csv": HEADER + ROWS for n in range(others)} | {name: content})
    error = loads.refused()
    assert name in error and any(remedy in error for remedy in ["glob", "--header=no", "only the data files"]), error


@pytest.mark.parametrize(
    ("usual", "odd"),
    [
        ("Parts list\n" + HEADER + ROWS, HEADER + ROWS),
        ("Parts list\n" + ROWS, ROWS),
        (ROWS, HEADER + ROWS),
        (ROWS, "Nightly export\n"),
        ('{"id":1}\n', '{"entries":[]}\n'),
    ],
)
def test_the_last_of_many_files_is_checked(loads: Loads, usual: str, odd: str) -> None:
    loads.write({f"{n:03}": usual for n in range(80)} | {"last": odd})
    assert "'last'" in loads.refused()


def test_uploaded_files_are_all_checked(loads: Loads, tmp_path: Path) -> None:
    loads.folder = tmp_path
    loads.write({f"{n:03}.csv": HEADER + ROWS for n in range(150)} | {"077.csv": ROWS})
    assert "077.csv'" in loads.refused()


def test_a_table_that_exists_gets_no_header_as_a_row(loads: Loads) -> None:
    run(loads.connection, "CREATE TABLE t (name VARCHAR, city VARCHAR)")
    loads.write({f"{n}.csv": f"Ada {n},Ulm\nBob,Ulm\n" for n in range(6)} | {"last.csv": "name,city\nCyd,Rome\n"})
    assert "'last.csv' has the header" in loads.refused()


def test_files_with_other_columns_or_without_rows_still_load(loads: Loads) -> None:
    loads.write(
        {
            "a.csv": "Parts list\nof May\n" + HEADER + ROWS,
            "b.csv": "Parts list\nof June\n" + HEADER,
            "c.csv": "Parts list\nof July\nday,id,size\n2025-01-03,3,9\n2025-01-04,4,9\n",
            "d.csv.gz": gzip.compress(b""),
        }
    )
    loads.loaded()
    assert [row[0] for row in loads.rows()] == [1, 2, 3, 4]


def test_skip_file_still_skips_a_side_file(loads: Loads) -> None:
    run(loads.connection, "CREATE TABLE t (id INT, part VARCHAR, day DATE)")
    loads.write({"a.csv": HEADER + ROWS, "notes.txt": "Nightly export\nAsk the data team\n"})
    result = loads.load("--on-error", "skip_file")
    assert "notes.txt" in result.stdout and len(loads.rows()) == 2


@pytest.mark.parametrize("evolves", ["false", "true"])
@pytest.mark.parametrize("odd", ["no header", "readme", "checksum"])
def test_copy_takes_no_columns_from_a_file_without_a_header(loads: Loads, odd: str, evolves: str) -> None:
    name, content = ODD_FILES[odd]
    run(loads.connection, f"CREATE TABLE t (id INT) ENABLE_SCHEMA_EVOLUTION = {evolves}")
    loads.write({"a.csv": HEADER + ROWS, name: content})
    error = error_of(loads.connection, loads.copy("FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE)"))
    assert f"{name}'" in str(error) and loads.rows() == []


@pytest.mark.parametrize(
    ("text", "what"),
    [
        ("<!DOCTYPE html>\n<html>\n<body>Log in</body></html>\n", "an HTML page"),
        ('```json\n[{"id": 1}]\n```\n', "JSON in a Markdown code fence"),
    ],
)
def test_text_that_is_no_table_loads_only_with_a_format(loads: Loads, text: str, what: str) -> None:
    loads.write({"a.txt": text})
    assert f"it is {what}" in loads.refused()
    assert f"it is {what}" in loads.refused("--format-options", "NULL_DISPLAY = ''")
    assert f"it is {what}" in str(error_of(loads.connection, f"SELECT * FROM 'fs://{loads.folder}/'"))
    loads.loaded("--format-options", "FIELD_DELIMITER = ''", "--header=no")
    assert sorted(loads.rows()) == sorted((line,) for line in text.splitlines())


@pytest.mark.parametrize(
    ("content", "rows"),
    [
        ("eni port bytes\neni-1 443 840\neni-2 22 40\n", [("eni-1", 443, 840), ("eni-2", 22, 40)]),
        ("1\tx\\\ty\n2\tup\\\ndown\n3\t\\N\n4\tz\n", [(1, "x\ty"), (2, "up\ndown"), (3, None), (4, "z")]),
        ("1|x\\|y\n2|up\\\ndown\n3|D:\\\\logs\n4|z\n", [(1, "x|y"), (2, "up\ndown"), (3, "D:\\logs"), (4, "z")]),
    ],
)
def test_logs_and_escaped_exports_load(loads: Loads, content: str, rows: list[tuple[Any, ...]]) -> None:
    loads.write({"a.txt": content})
    loads.loaded()
    assert loads.rows() == rows


def test_sentences_are_not_split_at_their_commas(loads: Loads) -> None:
    lines = ["Ah, it does.", "It does not.", "One, two, six."]
    loads.write({"a.txt": "\n".join(lines) + "\n"})
    assert "to confirm it, use --header=no" in loads.refused()
    loads.loaded("--header=no")
    assert loads.rows() == [(line,) for line in lines]


def test_backslashes_survive_unloading_with_escape(loads: Loads) -> None:
    run(loads.connection, r"CREATE TABLE t AS SELECT * FROM (VALUES ('a\\', 1), ('b\\\\c', 2), ('d\\e', 3))")
    written, options = loads.rows(), r"FILE_FORMAT = (TYPE = CSV ESCAPE = '\\')"
    run(loads.connection, f"COPY INTO 'fs://{loads.folder}/' FROM t {options}")
    run(loads.connection, "TRUNCATE TABLE t")
    run(loads.connection, loads.copy(options))
    assert loads.rows() == written


def test_a_late_utf_8_file_is_not_read_in_the_encoding_of_the_first_ones(loads: Loads) -> None:
    loads.write({f"{n}.csv": f"id,name\n{n},José Müller\n".encode("utf-8" if n == 6 else "cp1252") for n in range(8)})
    flags = ["--format-options", "ENCODING = 'windows-1252'"]
    error = loads.failed(*flags)
    assert "'6.csv'" in error and "ENCODING = 'UTF-8'" in error
    assert "6.csv" in loads.load(*flags, "--on-error", "skip_file").stdout
    assert loads.rows() == [(n, "José Müller") for n in range(8) if n != 6]


def test_a_late_invalid_byte_has_a_hint(loads: Loads) -> None:
    loads.write({"a.csv": b"id,name\n" + b"1,a plain name\n" * 30_000 + b"2,Jos\xe9\n"})
    assert "ENCODING = 'windows-1252'" in loads.load().stderr


@pytest.mark.parametrize(("encoding", "first_id", "is_doubted"), [("latin1", "x", False), ("euc-kr", "1", True)])
def test_a_stated_encoding_is_doubted_only_for_invalid_bytes(
    loads: Loads, encoding: str, first_id: str, is_doubted: bool
) -> None:
    loads.write({"a.csv": f"id,name\n{first_id},José Müller\n2,Köln\n".encode("latin-1")})
    loads.create("id INT, name VARCHAR")
    error = loads.error(loads.copy(f"FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE ENCODING = '{encoding}')"))
    assert ("ENCODING" in error) == is_doubted, error


def test_comments_that_look_like_rows_stop_the_load(loads: Loads) -> None:
    loads.write({"a.csv": "# export\nid,n\nA1,1\nA2,2\n", "b.csv": "id,n\n#1001,5\nA3,7\n"})
    assert "as many fields as a row, such as: '#1001,5'" in loads.failed()


def test_infer_schema_takes_the_options_that_infer_format_returns(loads: Loads) -> None:
    loads.write({"a.csv": "id;price\n1;2,5\n"})
    location = f"location => 'fs://{loads.folder}/'"
    options = run(loads.connection, f"SELECT file_format FROM infer_format({location})")[0]["file_format"]
    query = "SELECT type FROM infer_schema({}, file_format => '{}') ORDER BY order_id"
    types = run(loads.connection, query.format(location, options.replace("'", "''")))
    assert types == [{"type": "BIGINT"}, {"type": "DOUBLE"}]
    assert "COLOR" in error_of(loads.connection, query.format(location, "TYPE = CSV COLOR = 1"))
