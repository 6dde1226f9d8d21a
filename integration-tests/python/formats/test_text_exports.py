"""Text as SQL clients, reports and AWS logs write it, loaded by detection and with the documented options."""

import gzip
from datetime import datetime, timezone
from typing import Any

import pytest

from support.load_fixture import Loads, hinted_flags

COLUMNS = "id INT, item VARCHAR, n INT"
TABLE = "id,item,n\n1,rear axle,5\n2,cog,\n"
ROWS = [(1, "rear axle", 5), (2, "cog", None)]
HEADED = "TYPE = CSV PARSE_HEADER = TRUE"
RULED = "PARSE_HEADER = TRUE SKIP_RULE_LINES = TRUE SKIP_FOOTER = 1"
W3C = "TYPE = CSV HEADER_PREFIX = '#Fields:' QUOTE = NONE NULL_IF = ('-')"
IIS = "#Software: Microsoft Internet Information Services 10.0\r\n#Fields: id item n\r\n"
LARGE = "id,item,n\n" + "".join(f"{n},{'x' * 100},1\n" for n in range(3000))

EXPORTS = {
    "trailer": (TABLE + "TRAILER,2\n", f"{HEADED} SKIP_FOOTER = 1", ROWS),
    "bank": (
        "Account statement\n\n" + TABLE + "\nTotal,,5\nClosing balance,17\n",
        f"{HEADED} SKIP_HEADER = 2 FOOTER_PATTERN = '^Total,|^Closing balance,'",
        ROWS,
    ),
    "concatenated": (TABLE.replace("2,", "id,item,n\n2,"), f"{HEADED} SKIP_REPEATED_HEADERS = TRUE", ROWS),
    "sqlcmd": (
        "id,item,n\r\n--,----,-\r\n1,rear axle,5\r\n2,cog,NULL\r\n\r\n(2 rows affected)\r\n",
        f"TYPE = CSV {RULED} NULL_IF = ('NULL')",
        ROWS,
    ),
    "sqlcmd aligned": (
        "id  item      n   \n--- --------- ----\n  1 rear axle    5\n  2 cog       NULL\n\n(2 rows affected)\n",
        f"TYPE = FIXED_WIDTH FIELD_WIDTHS = (4, 10, 4) {RULED} NULL_IF = ('NULL')",
        ROWS,
    ),
    "psql": (
        " id |   item    | n \n----+-----------+---\n  1 | rear axle | 5\n  2 | cog       |  \n(2 rows)\n\n",
        rf"TYPE = CSV FIELD_DELIMITER = '\x7C' QUOTE = NONE TRIM_SPACE = TRUE {RULED}",
        ROWS,
    ),
    "redshift": (
        '1|C:\\\\tmp|5\n2|a \\"cog\\"|6\n',
        r"TYPE = CSV FIELD_DELIMITER = '|' ESCAPE = '\\'",
        [(1, "C:\\tmp", 5), (2, 'a "cog"', 6)],
    ),
    "mysql": (
        "1,a\\,b,5\n2,c\\0\\\nd,\\N\n",
        "TYPE = TSV FIELD_DELIMITER = ','",
        [(1, "a,b", 5), (2, "c\0\nd", None)],
    ),
    "stray quotes": (
        '1\t"axle\t5\n2\tpipe 2"\t6\n',
        r"TYPE = CSV FIELD_DELIMITER = '\t' QUOTE = NONE",
        [(1, '"axle', 5), (2, 'pipe 2"', 6)],
    ),
    "flow log": (
        "version interface-id bytes\n2 eni-1 -\n3 eni-2 40\n",
        f"{HEADED} FIELD_DELIMITER = ' ' NULL_IF = ('-')",
        [(2, "eni-1", None), (3, "eni-2", 40)],
    ),
    "cloudfront": (
        "#Version: 1.0\n#Fields: id x-edge-location cs(Host)\n1\trear axle\t5\n2\tcog\t-\n",
        rf"{W3C} FIELD_DELIMITER = '\t'",
        ROWS,
    ),
    "iis": (f'{IIS}1 "a 5\r\n{IIS}2 - 6\r\n', f"{W3C} FIELD_DELIMITER = ' '", [(1, '"a', 5), (2, None, 6)]),
}


@pytest.mark.parametrize(("text", "options", "rows"), EXPORTS.values(), ids=list(EXPORTS))
def test_exports_load_by_detection_and_by_options(loads: Loads, text: str, options: str, rows: list[Any]) -> None:
    loads.write({"a.txt": text})
    loads.loaded()
    assert loads.rows() == rows
    loads.sql("TRUNCATE TABLE t")
    assert loads.copied(options, "FORCE = TRUE") == rows


def test_a_detected_footer_takes_no_row_from_other_files(loads: Loads) -> None:
    loads.write(
        {f"{n:02}.csv": TABLE.replace("cog", f"cog {n:02}") + ("" if n % 2 else "Total,,5\n") for n in range(12)}
    )
    assert "footer lines were skipped: 'Total,,5'" in loads.loaded()
    assert sorted(loads.rows()) == [ROWS[0]] * 12 + [(2, f"cog {n:02}", None) for n in range(12)]
    assert loads.sql(f"SELECT count(*) FROM {loads.location}") == [(24,)]


def test_a_footer_beyond_the_sample_is_detected_or_hinted(loads: Loads) -> None:
    text = LARGE + "Total,,3000\n"
    loads.write({"a.csv": text, "b.csv.gz": gzip.compress(text.encode())})
    assert "skipped as a footer" in loads.loaded(path="a.csv")
    assert "as in earlier loads" in loads.loaded(path="b.csv.gz")
    assert loads.sql("SELECT sum(n) FROM t") == [(6000,)]
    loads.create(COLUMNS)
    assert "FOOTER_PATTERN" in loads.follow_load_hint(path="b.csv.gz")
    assert loads.sql("SELECT sum(n) FROM t") == [(3000,)]


@pytest.mark.parametrize(
    ("line", "option"),
    [("id|item|n", "SKIP_REPEATED_HEADERS"), ("--|----|-", "SKIP_RULE_LINES"), ('7|"a" b|0', "QUOTE = NONE")],
)
def test_errors_beyond_the_sample_name_the_option(loads: Loads, line: str, option: str) -> None:
    loads.write({"a.csv": LARGE.replace(",", "|") + line + "\n8|rim|1\n"})
    loads.create(COLUMNS)
    assert option in loads.follow_copy_hint(f"{HEADED} FIELD_DELIMITER = '|'")
    assert loads.sql("SELECT sum(n) FROM t") == [(3001,)]


def test_rows_between_stray_quotes_beyond_the_sample_stop_the_load(loads: Loads) -> None:
    loads.write({"a.txt": (LARGE + '7,"a,1\n8,b",1\n').replace(",", "\t")})
    assert "held for joined_rows" in loads.follow_load_hint()
    assert len(loads.rows()) == 3002


@pytest.mark.parametrize(
    "start",
    ["0a1b shop [05/Jan/2025:11:00:00 +0100] 192.0.2.1", "h2 2025-01-05T10:00:00.000000Z app/shop/1 192.0.2.1:80"],
    ids=["s3", "load balancer"],
)
def test_access_logs_may_gain_fields(loads: Loads, start: str) -> None:
    line = f'{start} - 0.1 0.2 0.3 200 "GET / HTTP/1.1" "Agent (X11; Linux)" "-"'
    loads.write({"a.log": f"{line}\n", "b.log": f"{line} new\n"})
    loads.loaded()
    assert {row[-3:] for row in loads.rows()} == {("Agent (X11; Linux)", None, last) for last in (None, "new")}
    assert datetime(2025, 1, 5, 10, tzinfo=timezone.utc) in loads.rows()[0]
    loads.write({"c.log": f"{line} new newer\n"})
    assert "add columns" in loads.failed(path="c.log")
    notes = loads.loaded("--format-options", "ERROR_ON_COLUMN_COUNT_MISMATCH = FALSE", path="c.log")
    assert "more fields than the table" in notes


def test_a_table_with_two_columns_for_the_time_of_a_log_keeps_them(loads: Loads) -> None:
    loads.write({"a.log": 'owner bucket [05/Jan/2025:10:00:00 +0000] 192.0.2.1 "GET /"\n'})
    loads.create(", ".join(f"c{n} VARCHAR" for n in range(1, 7)))
    loads.loaded()
    assert loads.rows() == [("owner", "bucket", "[05/Jan/2025:10:00:00", "+0000]", "192.0.2.1", "GET /")]


def test_a_trailer_as_wide_as_the_rows_is_skipped(loads: Loads) -> None:
    loads.write({"a.csv": "id,qty\n1,10\n2,10\n3,10\nTRAILER,3\n"})
    loads.loaded()
    assert loads.rows() == [(1, 10), (2, 10), (3, 10)]


@pytest.mark.parametrize(("rows", "encoding"), [(1, "utf-8"), (3000, "utf-8"), (3000, "utf-16")])
def test_a_possible_total_is_removed_by_its_hint(loads: Loads, rows: int, encoding: str) -> None:
    text = ("item,n\n" + f"{'x' * 100},1\n" * rows + f"Total,{rows}\n").encode(encoding)
    loads.write({"a.csv.gz": gzip.compress(text)})
    error = loads.failed()
    assert "possible_total" in error
    loads.loaded(*hinted_flags(error)[:2])
    assert loads.sql("SELECT sum(n) FROM t") == [(rows,)]


def test_queries_and_matching_tables_get_the_plain_fields_of_a_log(loads: Loads) -> None:
    fields = ("192.0.2.1", "-", "-", "[05/Jan/2025:10:00:00", "+0000]", "GET /")
    loads.write({"a.log": " ".join(fields[:-1]) + ' "GET /"\n'})
    assert loads.sql(f"SELECT * FROM {loads.location}") == [fields]
    loads.create(", ".join(f"{name} VARCHAR" for name in "abcdef"))
    assert "read as NULL" not in loads.loaded()
    assert loads.rows() == [fields]
    loads.write({"a.log": EXPORTS["cloudfront"][0]})
    assert loads.sql(f"SELECT c3 FROM {loads.location} WHERE c1 = 2") == [("-",)]


def test_the_remedy_of_a_first_load_needs_no_table(loads: Loads) -> None:
    loads.write({"a.csv": "id,v\n765629939811020802,a\n7.02608E+17,b\n"})
    loads.loaded(*hinted_flags(loads.failed())[:2])
    assert loads.rows() == [("7.02608E+17", "b"), ("765629939811020802", "a")]
