"""Random values of each type, alone and nested, written and read back through Databend's driver."""

import json
import math
import os
import random
import struct
from collections import namedtuple
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal

import pytest

from support.databend_clients import Http, connect, rows

SEED = os.environ.get("STEVEDORE_DATABEND_SEED", "stevedore")
CASES = int(os.environ.get("STEVEDORE_DATABEND_CASES", "3"))
ROWS = 40

# `make` draws a value: as an NDJSON file has it, and as the driver must give it back.
Type = namedtuple("Type", "sql make")


def plain(sql, draw, written=lambda value: value):
    return Type(sql, lambda r: (written(value := draw(r)), value))


def between(low, high):
    return lambda r: r.choice([low, high, 0, 1, r.randint(low, high), r.randint(low, high)])


def text(r):
    return "".join(
        r.choices(["a", '"', "'", "\\", "\\n", "\n", "\t", ",", "]", ":", " ", "é", "🚢", "NULL"], k=r.randrange(5))
    )


def floats(sql, code):
    def draw(r):
        any_bits = struct.unpack(code, r.randbytes(struct.calcsize(code)))[0]
        return r.choice([any_bits, any_bits, any_bits, 0.0, -1.5, math.inf, -math.inf, math.nan])

    return plain(sql, draw, lambda value: value if math.isfinite(value) else str(value))


def decimals(precision, scale):
    digits = between(1 - 10**precision, 10**precision - 1)
    return plain(f"DECIMAL({precision}, {scale})", lambda r: Decimal(f"{digits(r)}e-{scale}"), "{:f}".format)


def instant(r):
    return datetime(1970, 1, 1, tzinfo=timezone.utc) + timedelta(microseconds=between(-(10**14), 10**17)(r))


def compact(value):
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False)


def variant(r):
    value = r.choice([{"k": [text(r), None, True]}, [], r.randrange(100)])
    return value, compact(value)


SCALARS = [
    plain("BOOLEAN", lambda r: r.random() < 0.5),
    *(plain(f"INT{bits}", between(-(2 ** (bits - 1)), 2 ** (bits - 1) - 1)) for bits in (8, 16, 32, 64)),
    *(plain(f"UINT{bits}", between(0, 2**bits - 1)) for bits in (8, 16, 32, 64)),
    floats("FLOAT", "f"),
    floats("DOUBLE", "d"),
    *(decimals(*size) for size in [(10, 2), (5, 5), (18, 0), (19, 4), (38, 10)]),
    plain("VARCHAR", text),
    plain("BINARY", lambda r: r.randbytes(r.randint(1, 5)), bytes.hex),
    plain("DATE", lambda r: date.min + timedelta(between(0, (date.max - date.min).days)(r)), str),
    plain("TIMESTAMP", instant, datetime.isoformat),
    plain("TIMESTAMP_TZ", instant, datetime.isoformat),
    Type("VARIANT", variant),
]
VECTOR = plain("VECTOR(3)", lambda r: [r.randint(-99, 99) / 8 for _ in range(3)])


def draw(r, types):
    """The written and the expected values, one of each type; some are NULL. In a file, a VARIANT's null is JSON's."""
    pairs = [(None, None) if r.random() < 0.15 and kind.sql != "VARIANT" else kind.make(r) for kind in types]
    return [written for written, _ in pairs], [expected for _, expected in pairs]


def array_of(item):
    return Type(f"ARRAY({item.sql})", lambda r: draw(r, [item] * r.randrange(4)))


def map_of(item):
    def make(r):
        keys = sorted({text(r) for _ in range(r.randrange(3))})
        return tuple(dict(zip(keys, values, strict=True)) for values in draw(r, [item] * len(keys)))

    return Type(f"MAP(VARCHAR, {item.sql})", make)


def tuple_of(item):
    def make(r):
        (a, b), expected = draw(r, [item, item])
        return {"a": a, "b": b}, tuple(expected)

    return Type(f"TUPLE(a {item.sql}, b {item.sql})", make)


def comparable(value):
    """Tells True from 1, and finds NaN equal to itself."""
    if isinstance(value, dict):
        return {key: comparable(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return type(value)(map(comparable, value))
    return type(value), "NaN" if value != value else value


@pytest.mark.parametrize("case", range(CASES))
def test_values_come_back_as_they_were_written(server, database, tmp_path, case):
    r = random.Random(f"{SEED} {case}")
    nests = [array_of, map_of, tuple_of]
    nested = [nests[case % 3](item) for item in SCALARS]
    types = [*SCALARS, VECTOR, *nested, *(r.choice(nests)(item) for item in [VECTOR, *r.sample(nested, 6)])]
    table = [draw(r, types) for _ in range(ROWS)]
    lines = [{"id": n} | {f"c{i}": value for i, value in enumerate(written)} for n, (written, _) in enumerate(table)]
    path = tmp_path / "rows.ndjson"
    path.write_text("".join(compact(line) + "\n" for line in lines), encoding="utf-8")
    writer = connect(server, database)
    writer.exec(f"CREATE TABLE t (id INT NOT NULL, {', '.join(f'c{i} {kind.sql}' for i, kind in enumerate(types))})")
    writer.load_file("INSERT INTO t FROM @_databend_load FILE_FORMAT = (TYPE = NDJSON)", str(path), "streaming")
    for body in ("json", "arrow"):
        zone = ["UTC", "Asia/Kolkata"][case % 2]
        reader = connect(server, database, query_result_format=body, timezone=zone, max_rows_per_page=7)
        for found, (_, expected) in zip(rows(reader, "SELECT * FROM t ORDER BY id"), table, strict=True):
            for kind, got, value in zip(types, found[1:], expected, strict=True):
                assert comparable(got) == comparable(value), f"seed {SEED}, case {case}: {kind.sql} as {body}"


@pytest.mark.parametrize("body", ["json", "arrow"])
def test_types_that_only_expressions_have(server, body):
    driver = connect(server, query_result_format=body)
    assert rows(driver, "SELECT NULL, [], [NULL], (1, 'x'), X''") == [(None, [], [None], (1, "x"), b"")]
    assert rows(driver, "SELECT INTERVAL '1 day 2 hours', NULL::VARIANT") == [("1 days 2 hours", None)]


def test_names_and_texts_on_the_wire(server):
    for sql, name, shown in [
        ("true", "Boolean", "1"),
        ("1::DECIMAL(10, 2)", "Decimal(10, 2)", "1.00"),
        ("'2024-01-02T03:04:05Z'::TIMESTAMP", "Timestamp", "2024-01-02 11:04:05.000000"),
        ("['a\"b', NULL]", "Array(Nullable(String))", '["a""b",NULL]'),
        ("parse_json('{\"a\": 1}')", "Variant", '{"a":1}'),
    ]:
        page = Http(server).start(f"SELECT {sql}", session={"settings": {"timezone": "Asia/Shanghai"}})
        assert page["schema"][0]["type"] in (name, f"Nullable({name})")
        assert page["data"] == [[shown]]
