"""Numbers, dates and arrays as databases and offices write them: by detection, by option, and by following a hint."""

import json

import pytest

from support.load_fixture import Loads, hinted_flags

CSV = "TYPE = CSV FIELD_DELIMITER = '|' PARSE_HEADER = TRUE"
MONEY = "DECIMAL(18, 2)"
DAY, TIME = "2024-05-01", "2024-05-01 22:00:01+00:00"


def write(loads: Loads, values: list[str], name: str = "a.csv") -> None:
    loads.write({name: "id|v\n" + "".join(f"{n}|{value}\n" for n, value in enumerate(values))})


def column(loads: Loads) -> list[str]:
    return [str(row[1]) for row in loads.rows()]


@pytest.mark.parametrize(
    ("values", "ty", "expected"),
    [
        (["1.234,56", "100,00-"], MONEY, ["1234.56", "-100.00"]),
        (["$5.00", "($1,234.50)", " $ -  "], MONEY, ["5.00", "-1234.50", "0.00"]),
        (["1\u202f234,5\u00a0€", "-7 €"], "DOUBLE", ["1234.5", "-7.0"]),
        (["CHF 1'234.50"], MONEY, ["1234.50"]),
        (["100.25-", "(3.50)", "7"], MONEY, ["-100.25", "-3.50", "7.00"]),
        (["1,234", "1,234,567"], "BIGINT", ["1234", "1234567"]),
        (["01-MAY-24"], "DATE", [DAY]),
        (["5/13/2024, 3:05:00 PM"], "TIMESTAMP", ["2024-05-13 15:05:00+00:00"]),
        (["01-MAY-24 10.00.01.000000000 PM"], "TIMESTAMP", [TIME]),
        (["20240501T220001Z"], "TIMESTAMP", [TIME]),
    ],
)
def test_detection_and_hints_give_the_same_values(
    loads: Loads, values: list[str], ty: str, expected: list[str]
) -> None:
    write(loads, values)
    loads.loaded()
    assert (loads.types()["v"], column(loads)) == (ty, expected)
    loads.create(f"id INT, v {ty}")
    loads.follow_copy_hint(CSV)
    assert column(loads) == expected


def test_month_names_need_no_option(loads: Loads) -> None:
    loads.write({"a.csv": 'a,b,c\n01-MAY-2024,"May 1, 2024",[01/May/2024:15:00:01 -0700]\n'})
    loads.loaded()
    assert [str(value) for value in loads.rows()[0]] == [DAY, DAY, TIME]


def test_lookalikes_stay_text(loads: Loads) -> None:
    rows = [
        ("$5.00", "1,234", "(1,2)", "(0.05)", "1990-", "101,102,103", "555 123 456", "{name}", "f", "CAD100"),
        ("€6.00", "5,678", "(3,4)", "(0.12)", "1985", "104", "555 654 321", "{}", "f", "CAD200"),
    ]
    loads.write({"a.csv": "".join("|".join(row) + "\n" for row in [tuple("abcdefghij"), *rows])})
    assert "numbers like 1,234 are ambiguous" in loads.refused("--header")
    assert "amounts in both $ and €" in loads.loaded("--header", "--format-options", "DECIMAL_SEPARATOR = '.'")
    assert loads.rows() == rows


def test_ambiguous_amounts_load_by_their_hint(loads: Loads) -> None:
    write(loads, ["1.234 €"])
    loads.loaded(*hinted_flags(loads.refused())[:2])
    assert column(loads) == ["1234.0"]


def test_another_currency_is_never_merged(loads: Loads) -> None:
    write(loads, ["$5.00"])
    write(loads, ["€6.00"], "b.csv")
    assert "the files differ" in loads.refused()
    loads.loaded(path="a.csv")
    assert "'€6.00'" in loads.failed(path="b.csv")
    assert column(loads) == ["5.00"]


def test_postgresql_values(loads: Loads) -> None:
    lines = [
        "id,ok,at,tags,nums,raw",
        r'1,t,2024-05-01 22:00:01+00,"{red,""dark blue"",NULL}","{{1,2},{3,4}}",\x6869',
        r"2,f,2024-05-02 03:30:01+05:30,{},{{5}},\x00ff",
    ]
    loads.write({"a.csv": "\n".join(lines)})
    loads.loaded()
    rows = loads.rows()
    assert [(ok, str(at), *rest) for _, ok, at, *rest in rows] == [
        (True, TIME, ["red", "dark blue", None], [[1, 2], [3, 4]], b"hi"),
        (False, TIME, [], [[5]], b"\x00\xff"),
    ]
    for source in [loads.location, f"(SELECT $1, $2, $3, $4, $5, $6 FROM {loads.location} WHERE $1 <> '0')"]:
        loads.create("id INT, ok BOOLEAN, at TIMESTAMP, tags ARRAY(VARCHAR), nums ARRAY(ARRAY(INT)), raw BINARY")
        loads.sql(f"COPY INTO t FROM {source} FILE_FORMAT = (TYPE = CSV SKIP_HEADER = 1)")
        assert loads.rows() == rows


@pytest.mark.parametrize("zero", ["0000-00-00", '"0000-00-00 00:00:00"', "N/A"])
def test_zero_dates_load_as_null_by_their_hint(loads: Loads, zero: str) -> None:
    write(loads, [DAY, zero])
    notes = loads.loaded()
    loads.sql("DROP TABLE t")
    loads.loaded(*hinted_flags(notes))
    assert (loads.types()["v"], column(loads)) == ("DATE", [DAY, "None"])
    loads.create("id INT, v DATE")
    loads.follow_load_hint()
    assert column(loads) == [DAY, "None"]


@pytest.mark.parametrize(
    ("kind", "select"),
    [
        (CSV, "d, n, a"),
        (CSV, "to_date(d), TRY_CAST(n AS DOUBLE), a::ARRAY(DATE)"),
        ("TYPE = NDJSON", "$1:d::DATE, $1:n::DOUBLE, $1:a"),
    ],
)
def test_options_apply_to_casts_of_fields(loads: Loads, kind: str, select: str) -> None:
    record = {"d": "01052024", "n": "$1,234.50", "a": ["01052024"]}
    loads.write({"a": "d|n|a\n01052024|$1,234.50|{01052024}\n" if kind == CSV else json.dumps(record)})
    loads.create(f"d DATE, n {MONEY}, a ARRAY(DATE)")
    copy = f"COPY INTO t FROM (SELECT {select} FROM {loads.location} WHERE metadata$filename <> '') FILE_FORMAT = "
    # Plain columns of a CSV file get a question instead of the two formats.
    is_plain = select == "d, n, a"
    cause = "has '01052024' in 'd'" if is_plain else "use DATE_FORMAT = 'DDMMYYYY' or DATE_FORMAT = 'MMDDYYYY'"
    assert cause in loads.error(f"{copy} ({kind})")
    options = f"{kind} DATE_FORMAT = '%d%m%Y' THOUSANDS_SEPARATOR = ',' CURRENCY_SYMBOL = '$'"
    loads.sql(f"{copy} ({options})")
    rows = loads.copied(options, "FORCE = TRUE")
    assert [(str(d), str(n), str(a[0])) for d, n, a in rows] == [(DAY, "1234.50", DAY)] * 2


def test_a_numeric_pattern_types_only_columns_that_match_throughout(loads: Loads) -> None:
    loads.write({"a.csv": "id,v\n13052024,01052024\n99999999,13052024\n"})
    loads.loaded("--format-options", "TYPE = CSV DATE_FORMAT = 'DDMMYYYY'")
    assert loads.types() == {"id": "BIGINT", "v": "DATE"}
    assert "more than one month" in loads.copy_error("TYPE = CSV TIMESTAMP_FORMAT = 'yyyy-MM-dd HH:mm'")


def test_amounts_too_precise_for_a_double_are_decimals(loads: Loads) -> None:
    write(loads, ["12,345,678,901,234,567.89", "(1.50)"])
    loads.loaded()
    assert column(loads) == ["12345678901234567.89", "-1.50"]


@pytest.mark.parametrize("where", ["", "WHERE $1 <> ''"])
def test_binary_format_applies_to_fields_unless_cast_to_string(loads: Loads, where: str) -> None:
    loads.create("a BINARY, b BINARY, c BINARY, d BINARY")
    copy = f"COPY INTO t FROM (SELECT $1, $2::BINARY, trim($3), $4::STRING FROM {loads.location} {where})"
    for text, encoding in [("6869", "HEX"), (r"\x6869", "HEX"), ("aGk=", "BASE64")]:
        loads.sql("TRUNCATE TABLE t")
        loads.write({"a.csv": ",".join([text] * 4) + "\n?,,,\n"})
        [result] = loads.sql(f"{copy} FILE_FORMAT = (TYPE = CSV BINARY_FORMAT = {encoding}) ON_ERROR = CONTINUE")
        assert "invalid value '?'" in result[3]
        assert loads.rows() == [(b"hi", b"hi", b"hi", text.encode())]


def test_a_cast_reads_a_decimal_comma_only_in_quoted_elements(loads: Loads) -> None:
    write(loads, ['["1,5","1.250",1.250]', "{1.250,2}"])
    loads.create("id INT, v ARRAY(DOUBLE)")
    select = f"SELECT id, trim(v) FROM {loads.location}"
    loads.sql(f"COPY INTO t FROM ({select}) FILE_FORMAT = ({CSV} DECIMAL_SEPARATOR = ',')")
    assert loads.rows() == [(0, [1.5, 1250, 1.25]), (1, [1.25, 2])]
