"""Loads for load_benchmark.py that need their own SQL in each engine: transforms, bad rows, constraints, detection.

Every engine writes zstd Parquet, so that their values can be compared.
"""

from dataclasses import dataclass, field
from pathlib import Path

import duckdb

from load_peers import COLUMNS

DIMENSIONS = 256


def both(query: str) -> dict[str, str]:
    return {"duckdb": query, "chdb": query}


@dataclass
class Statement:
    of_set: str
    # The table's columns. With `detects`, only those to compare.
    columns: dict[str, str] = field(default_factory=COLUMNS.copy)
    # What follows COPY INTO t FROM.
    copy: str = "@s"
    # By peer. `{files}` stands for its table function, and in DuckDB `{glob}` for the paths.
    queries: dict[str, str] = field(default_factory=lambda: both("SELECT * FROM {files}"))
    # The columns that peers read with another type than the set's.
    read_as: dict[str, str] = field(default_factory=dict)
    checks: tuple[str, ...] = ()
    # No engine is given a schema, and Stevedore runs as `stevedore load`.
    detects: bool = False
    # Statements that run first, and are not timed.
    setup: tuple[str, ...] = ()
    # What follows CREATE TABLE t, if that statement is timed instead of a COPY.
    create: str | None = None
    # Further columns of the table, which are not compared.
    own_columns: dict[str, str] = field(default_factory=dict)


def with_rejects(of_set: str) -> Statement:
    """The peers only skip bad rows."""
    return Statement(of_set, copy="@s ON_ERROR = CONTINUE REJECTS = r")


def with_expressions(of_set: str) -> Statement:
    return Statement(
        of_set,
        {"id": "BIGINT", "metres": "BIGINT", "caption": "VARCHAR"},
        "(SELECT $1::BIGINT, $7::BIGINT * 1000, upper($9) FROM @s) ON_ERROR = CONTINUE",
        both("SELECT id, speed * 1000 AS metres, upper(note) AS caption FROM {files}"),
    )


CASTS = ", ".join(f"${position}::{kind}" for position, kind in enumerate(COLUMNS.values(), 1))
CHECKS = ("speed BETWEEN 0 AND 300", "latitude < longitude", "vehicle <> ''")
ALL_CHECKS = " AND ".join(CHECKS)
CLEANUP = """latitude + longitude * 2 AS cell, upper(trim(sensor)) AS device, speed > 100 AS fast,
    date_trunc('month', day)::DATE AS period, replace(note, ' ', '-') AS slug FROM {files} WHERE NOT braking"""
PATHS = """SELECT id, sent, ship.imo AS imo, ship.class AS class, ship.position.port AS port, ship.position.lat AS lat,
    document.link AS link FROM {files}"""
VECTORS = "SELECT id, embedding::{} AS v FROM {{files}}"

STATEMENTS = {
    "casts": Statement("csv", copy=f"(SELECT {CASTS} FROM @s)"),
    "skip-file": Statement("csv", copy="@s ON_ERROR = SKIP_FILE ON_CHANGE = REPLACE"),
    "checks": Statement(
        "csv",
        queries={
            "duckdb": f"SELECT * FROM {{files}} WHERE if({ALL_CHECKS}, true, error('violated'))",
            "chdb": f"SELECT * FROM {{files}} WHERE NOT throwIf(NOT ({ALL_CHECKS}))",
        },
        checks=CHECKS,
    ),
    "rejects-0": with_rejects("csv"),
    "rejects-1": with_rejects("bad-1"),
    "rejects-50": with_rejects("bad-50"),
    "expression-0": with_expressions("csv"),
    "expression-1": with_expressions("bad-1"),
    "expression-50": with_expressions("bad-50"),
    "cleanup": Statement(
        "csv",
        dict(digest="VARCHAR", cell="DOUBLE", device="VARCHAR", fast="BOOLEAN", period="DATE", slug="VARCHAR"),
        """(SELECT md5(concat($2, '/', $1)), $5::DOUBLE + $6::DOUBLE * 2, upper(trim($3)), $7::INT > 100,
            date_trunc('month', $10::DATE), replace($9, ' ', '-') FROM @s WHERE NOT $8::BOOLEAN)""",
        {
            "duckdb": f"SELECT md5(concat(vehicle, '/', id)) AS digest, {CLEANUP}",
            "chdb": f"SELECT lower(hex(MD5(concat(vehicle, '/', id)))) AS digest, {CLEANUP}",
        },
    ),
    "patterns": Statement(
        "csv",
        {"id": "BIGINT", "seen": "DATE", "stem": "VARCHAR", "plate": "VARCHAR"},
        """(SELECT $1::BIGINT, to_date($10, '%Y-%m-%d'), regexp_extract($9, '([a-z]+)ge', 1), split_part($2, '-', 2)
            FROM @s)""",
        {
            "duckdb": """SELECT id, strptime(day, '%Y-%m-%d')::DATE AS seen,
                regexp_extract(note, '([a-z]+)ge', 1) AS stem, split_part(vehicle, '-', 2) AS plate FROM {files}""",
            "chdb": """SELECT id, toDate(parseDateTime(day, '%Y-%m-%d')) AS seen, extract(note, '([a-z]+)ge') AS stem,
                splitByChar('-', assumeNotNull(vehicle))[2] AS plate FROM {files}""",
        },
        read_as={"day": "VARCHAR"},
    ),
    "json-paths": Statement(
        "events",
        {"id": "BIGINT", "sent": "TIMESTAMP", "imo": "BIGINT", "class": "VARCHAR"}
        | {"port": "VARCHAR", "lat": "DOUBLE", "link": "VARCHAR"},
        """(SELECT $1:id::BIGINT, $1:sent::TIMESTAMP, $1:ship.imo::BIGINT, $1:ship.class::VARCHAR,
            $1:ship.position.port::VARCHAR, $1:ship.position.lat::DOUBLE, $1:document.link::VARCHAR FROM @s)""",
        both(PATHS),
    ),
    "flatten": Statement(
        "events",
        {"id": "BIGINT", "code": "BIGINT", "pallets": "BIGINT", "weight": "DOUBLE"},
        """(SELECT $1:id::BIGINT, box.value:code::BIGINT, box.value:pallets::BIGINT, box.value:weight::DOUBLE
            FROM @s, LATERAL FLATTEN(INPUT => $1:boxes) AS box)""",
        {
            "duckdb": "SELECT id, box.* FROM (SELECT id, unnest(boxes) AS box FROM {files})",
            "chdb": """SELECT id, box.code AS code, box.pallets AS pallets, box.weight AS weight
                FROM {files} ARRAY JOIN boxes AS box""",
        },
    ),
    "embeddings": Statement(
        "embeddings",
        {"id": "BIGINT", "v": f"VECTOR({DIMENSIONS})"},
        f"(SELECT id, embedding::VECTOR({DIMENSIONS}) FROM @s)",
        {"duckdb": VECTORS.format(f"FLOAT[{DIMENSIONS}]"), "chdb": VECTORS.format("Array(Float32)")},
    ),
    "avro": Statement("avro", queries={"chdb": "SELECT * FROM {files}"}),
    "orc": Statement("orc", queries={"chdb": "SELECT * FROM {files}"}),
    "detect-csv": Statement("headed", detects=True),
    "detect-json": Statement("events", {"id": "BIGINT", "sent": "TIMESTAMP"}, detects=True),
    "detect-small": Statement("small-headed", detects=True),
}


def checksums(files: list[Path], columns: dict[str, str]) -> dict[str, int]:
    """The number of rows in Parquet files, and a sum of hashes for each column."""
    # ClickHouse's default parser can be off by the last bit of a DOUBLE.
    compared_as = {"DOUBLE": "DECIMAL(18, 6)", f"VECTOR({DIMENSIONS})": "FLOAT[]"}
    # Stevedore sorts the keys of a VARIANT, so only its length is compared.
    values = (
        f'length("{name}")' if kind == "VARIANT" else f'"{name}"::{compared_as.get(kind, kind)}'
        for name, kind in columns.items()
    )
    query = f"SELECT count(*){''.join(f', sum(hash({value}))' for value in values)} FROM read_parquet(?)"
    with duckdb.connect() as engine:
        engine.execute("SET TimeZone = 'UTC'")
        [sums] = engine.execute(query, [list(map(str, files))]).fetchall()
    return dict(zip(["rows", *columns], sums, strict=True))
