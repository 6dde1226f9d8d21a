"""Tables of other shapes than the standard one, for the benchmarks: each column with its type and its values."""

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


def types_of(shape: Shape) -> dict[str, str]:
    return {name: kind for name, (kind, _) in shape.items()}


def write(path: Path, shape: Shape, first: int, count: int) -> None:
    """A file of CSV or NDJSON, as its name says."""
    values = ", ".join(f"{value} AS {name}" for name, (_, value) in shape.items())
    options = "FORMAT json" if path.suffix == ".ndjson" else "HEADER false"
    with duckdb.connect() as engine:
        engine.execute(f"COPY (SELECT {values} FROM range({first}, {first + count}) AS t(n)) TO '{path}' ({options})")
