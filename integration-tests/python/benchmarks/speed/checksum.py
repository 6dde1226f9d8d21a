"""Checksums of an engine's output that do not depend on its choice of types or on the order of rows and columns."""

from pathlib import Path
from typing import NamedTuple

from benchmarks.speed.peer_engines import connect_duckdb
from benchmarks.speed.schemas import TRIPS


class Checksum(NamedTuple):
    rows: int
    sum_of_row_hashes: int


def normalize(column: str, kind: str) -> str:
    if kind.startswith(("DATE", "TIMESTAMP")):
        return f'"{column}"::TIMESTAMP'
    if kind in ("VARCHAR", "JSON"):
        # Engines differ in whether an empty field is NULL.
        return f"""coalesce("{column}"::VARCHAR, '')"""
    # ClickHouse's parser can be off by the last bit.
    return f'round("{column}"::DOUBLE, 8)'


def checksum_table(directory: Path, compared: str) -> Checksum:
    if any(directory.rglob("*.csv")):
        # Only the trips are unloaded.
        reader = f"read_csv('{directory}/**/*.csv', header = true, columns = {TRIPS}, nullstr = ['', '\\N'])"
    elif any(directory.rglob("*json")):
        reader = f"read_ndjson('{directory}/**/*json', columns = {TRIPS})"
    else:
        reader = f"read_parquet('{directory}/**/*.parquet')"
    with connect_duckdb() as db:
        rows = db.sql(f"SELECT {compared} FROM {reader}")
        types = {name.lower(): str(kind) for name, kind in zip(rows.columns, rows.types, strict=True)}
        values = ", ".join(normalize(name, types[name]) for name in sorted(types))
        [sums] = rows.aggregate(f"count(*), sum(hash({values}))").fetchall()
    return Checksum(*sums)


def checksum_output(output: Path, compared: str) -> dict[str, Checksum]:
    checksums = {table.name: checksum_table(table, compared) for table in sorted(output.iterdir())}
    if not checksums or any(checksum.rows == 0 for checksum in checksums.values()):
        raise RuntimeError(f"a table is missing or empty: {checksums}")
    return checksums
