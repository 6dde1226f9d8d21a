"""Tables of other shapes than the standard one, for the benchmarks: each column with its type and its values."""

import gzip
from pathlib import Path

import duckdb

# By name: the type, and DuckDB's expression for the value of row `n`.
Shape = dict[str, tuple[str, str]]

WORDS = "['quay', 'crane', 'pallet', 'customs', 'berth', 'late', 'reefer', 'tug', 'draught', 'sealed', 'bulk', 'tide']"


def below(limit: int, salt: int | str) -> str:
    return f"(hash(n * 4099 + {salt}) % {limit})::BIGINT"


def word(salt: int) -> str:
    return f"{WORDS}[1 + {below(12, salt)}]"


def wide(columns: int) -> Shape:
    def column(place: int) -> tuple[str, str]:
        return [
            ("BIGINT", below(1_000_000, place)),
            ("DOUBLE", f"{below(1_000_000, place)} / 1000"),
            ("VARCHAR", f"'k' || {below(400, place)}"),
            ("BOOLEAN", f"{below(2, place)} = 0"),
        ][place % 4]

    return {f"c{place}": column(place) for place in range(columns)}


SHAPES: dict[str, Shape] = {
    "wide": wide(200),
    "sparse": {
        name: (kind, f"if({below(20, 2000 + place)} = 0, {value}, NULL)")
        for place, (name, (kind, value)) in enumerate(wide(50).items())
    },
    "long-text": {
        "id": ("BIGINT", "n"),
        "text": ("VARCHAR", f"array_to_string([{WORDS}[1 + {below(12, 'w')}] for w in range(400)], ' ')"),
    },
    "nested": {
        "id": ("BIGINT", "n"),
        "event": (
            "VARIANT",
            f"""{{
                'what': {WORDS}[1 + {below(12, 1)}], 'weight': {below(90_000, 2)} / 100,
                'route': [{below(99, 3)}, {below(99, 4)}],
                'box': {{'code': 'MSCU' || {below(10_000_000, 5)}, 'empty': {below(9, 6)} = 0}}
            }}""",
        ),
    },
    "events": {
        "id": ("BIGINT", "n"),
        "sent": ("TIMESTAMP", f"TIMESTAMP '2024-01-01' + to_seconds({below(30_000_000, 1)})"),
        "ship": (
            "STRUCT(imo BIGINT, class VARCHAR, position STRUCT(port VARCHAR, lat DOUBLE))",
            f"""{{
                'imo': 9000000 + {below(5_000, 2)}, 'class': {word(3)},
                'position': {{'port': 'P' || {below(200, 4)}, 'lat': {below(90_000, 5)} / 1000}}
            }}""",
        ),
        "document": (
            "STRUCT(link VARCHAR, remark VARCHAR)",
            f"""{{
                'link': concat_ws('/', '', {word(6)}, {word(7)}, {below(100_000, 8)}),
                'remark': concat_ws(' ', {", ".join(map(word, range(9, 13)))})
            }}""",
        ),
        "boxes": (
            "STRUCT(code BIGINT, pallets BIGINT, weight DOUBLE)[]",
            f"""[{{
                'code': {below(100_000, "20 + b")}, 'pallets': {below(40, "30 + b")},
                'weight': {below(3_000_000, "40 + b")} / 100
            }} for b in range(1 + {below(7, 13)})]""",
        ),
    },
}

NOTE = f"concat_ws(' ', {word(1)}, {word(2)}, {word(3)}, {below(1_000, 4)})"
PRICE = f"({below(9_000_000, 5)} / 100)::DECIMAL(12, 2)"
DUE = f"DATE '2020-01-01' + {below(2_000, 6)}::INTEGER"
BOOKING = f"{{'id': n // 3, 'customer': {below(50_000, 7)}, 'price': {PRICE}, 'due': {DUE}, 'note': {NOTE}}}"
BOOKING_TYPE = "STRUCT(id BIGINT, customer BIGINT, price DOUBLE, due DATE, note VARCHAR)"


def event_as_json(*names: str) -> str:
    fields = ", ".join(f"'{name}': {SHAPES['events'][name][1]}" for name in names)
    return f"to_json({{{fields}}})::VARCHAR"


SHAPES |= {
    "debezium": {
        "before": (BOOKING_TYPE, f"if(n % 3 = 2, {BOOKING}, NULL)"),
        "after": (BOOKING_TYPE, f"if(n % 9 = 8, NULL, {BOOKING})"),
        "source": (
            "STRUCT(lsn BIGINT)",
            """{'connector': 'postgresql', 'db': 'port', 'schema': 'public', 'table': 'bookings', 'txId': n // 5,
                'lsn': 1000 + 8 * n, 'ts_ms': 1714550400000 + n}""",
        ),
        "op": ("VARCHAR", "CASE WHEN n % 9 = 8 THEN 'd' WHEN n % 3 = 0 THEN 'c' ELSE 'u' END"),
        "ts_ms": ("BIGINT", "1714550400000 + n"),
    },
    "audit": {
        "id": ("BIGINT", "n"),
        "action": ("VARCHAR", word(8)),
        "sent": SHAPES["events"]["sent"],
        "request": ("VARIANT", BOOKING),
    },
    "json-field": {"id": ("BIGINT", "n"), "body": ("VARCHAR", event_as_json("ship", "document"))},
    "documents": {"body": ("VARCHAR", event_as_json(*SHAPES["events"]))},
    "european": {
        "customer": ("BIGINT", below(50_000, 7)),
        "price": ("DECIMAL(12, 2)", f"replace({PRICE}::VARCHAR, '.', ',')"),
        "due": ("DATE", f"strftime({DUE}, '%d.%m.%Y')"),
        "note": ("VARCHAR", f"replace({NOTE}, 'a', 'ä')"),
    },
    "changes": {
        "id": ("VARCHAR", f"md5({below(3_000_000, 8)}::VARCHAR)::UUID::VARCHAR"),
        "version": ("BIGINT", "n"),
        "customer": ("BIGINT", below(50_000, 7)),
        "price": ("DECIMAL(12, 2)", PRICE),
        "note": ("VARCHAR", NOTE),
    },
}


def types_of(shape: Shape) -> dict[str, str]:
    return {name: kind for name, (kind, _) in shape.items()}


def write(path: Path, shape: Shape, first: int, count: int, delimiter: str = ",") -> None:
    """A file of CSV, NDJSON or Parquet, as its name says."""
    values = ", ".join(f"{value} AS {name}" for name, (_, value) in shape.items())
    formats = {".ndjson": "FORMAT json", ".parquet": "COMPRESSION zstd"}
    options = formats.get(path.suffix, f"HEADER false, DELIMITER '{delimiter}'")
    with duckdb.connect() as engine:
        engine.execute(f"COPY (SELECT {values} FROM range({first}, {first + count}) AS t(n)) TO '{path}' ({options})")


def write_european(path: Path, shape: Shape, first: int, count: int) -> None:
    """CSV in Latin-1, with semicolons."""
    write(path, shape, first, count, delimiter=";")
    path.write_text(path.read_text("utf-8"), "latin-1")


def write_audit_log(path: Path, shape: Shape, first: int, count: int) -> None:
    """One JSON object with an array of all rows, in gzip, as CloudTrail writes it."""
    lines = path.with_suffix(".ndjson")
    write(lines, shape, first, count)
    document = b'{"Records":[%b]}' % b",".join(lines.read_bytes().splitlines())
    path.with_suffix(".json.gz").write_bytes(gzip.compress(document, 6))
    lines.unlink()
