"""One load of files by another engine, for load_benchmark.py, in a process of its own:

    python integration-tests/python/load_peers.py PEER FOLDER EXTENSION TASK

TASK is JSON: the `columns` with their types, a `partition` column or null, and a `where`. DuckDB and Polars write zstd
Parquet, chDB a MergeTree table, Databend a table of its own. Starting the engine is not counted. Printed are the seconds,
the number of rows that it then has, and the bytes of its files.
"""

import json
import os
import re
import sys
import tempfile
import time
from pathlib import Path

COLUMNS = {
    "id": "BIGINT", "vehicle": "VARCHAR", "sensor": "VARCHAR", "at": "TIMESTAMP", "latitude": "DOUBLE",
    "longitude": "DOUBLE", "speed": "INTEGER", "braking": "BOOLEAN", "note": "VARCHAR", "day": "DATE",
}
CLICKHOUSE = {
    "BIGINT": "Int64", "VARCHAR": "String", "TIMESTAMP": "DateTime64(6)", "DOUBLE": "Float64", "INTEGER": "Int32",
    "BOOLEAN": "Bool", "DATE": "Date", "VARIANT": "String",
}


def duckdb(folder, extension, target, columns, partition, where):
    import duckdb

    columns = str(columns).replace("'VARIANT'", "'JSON'")
    source = {
        "csv": f"read_csv('{folder}/*', header = false, columns = {columns})",
        "ndjson": f"read_json('{folder}/*', format = 'newline_delimited', columns = {columns})",
        "parquet": f"read_parquet('{folder}/*')",
    }[extension]
    connection = duckdb.connect()
    started = time.monotonic()
    files = f"PARTITION_BY ({partition})" if partition else "PER_THREAD_OUTPUT"
    connection.execute(f"COPY (FROM {source} WHERE {where}) TO '{target}/t' (FORMAT parquet, COMPRESSION zstd, {files})")
    elapsed = time.monotonic() - started
    return elapsed, connection.execute(f"SELECT count(*) FROM '{target}/**/*.parquet'").fetchone()[0]


def chdb(folder, extension, target, columns, partition, where):
    from chdb import session

    columns = ", ".join(f"`{name}` Nullable({CLICKHOUSE[type]})" for name, type in columns.items())
    format = {"csv": "CSV", "ndjson": "JSONEachRow", "parquet": "Parquet"}[extension]
    engine = session.Session(f"{target}/chdb")
    engine.query("CREATE DATABASE d ENGINE = Atomic")
    parts = f"PARTITION BY assumeNotNull({partition})" if partition else ""
    engine.query(f"CREATE TABLE d.t ({columns}) ENGINE = MergeTree {parts} ORDER BY tuple()")
    started = time.monotonic()
    engine.query(f"""INSERT INTO d.t SELECT * FROM file('{folder}/*', '{format}', '{columns.replace("'", "")}')
        WHERE {where} SETTINGS date_time_input_format = 'best_effort', max_partitions_per_insert_block = 0""")
    elapsed = time.monotonic() - started
    return elapsed, int(str(engine.query("SELECT count() FROM d.t")).strip())


def polars(folder, extension, target, columns, partition, where):
    import polars as pl

    types = {
        "BIGINT": pl.Int64, "VARCHAR": pl.String, "TIMESTAMP": pl.Datetime("us"), "DOUBLE": pl.Float64,
        "INTEGER": pl.Int32, "BOOLEAN": pl.Boolean, "DATE": pl.Date, "VARIANT": pl.String,
    }
    schema = {name: types[type] for name, type in columns.items()}
    pattern = f"{folder}/*"
    started = time.monotonic()
    frame = {
        "csv": lambda: pl.scan_csv(pattern, has_header=False, schema=schema),
        "ndjson": lambda: pl.scan_ndjson(pattern, schema=schema),
        "parquet": lambda: pl.scan_parquet(pattern),
    }[extension]()
    files = pl.PartitionBy(f"{target}/t", key=partition) if partition else f"{target}/t.parquet"
    frame.filter(pl.sql_expr(where)).sink_parquet(files, compression="zstd", mkdir=True)
    elapsed = time.monotonic() - started
    return elapsed, pl.scan_parquet(f"{target}/**/*.parquet").select(pl.len()).collect().item()


def databend(folder, extension, target, columns, partition, where):
    from databend import SessionContext

    if partition or where != "true":
        raise SystemExit("only plain loads are written for Databend")
    # The engine keeps its data under the working directory.
    os.chdir(target)
    engine = SessionContext()
    columns = ", ".join(f"`{name}` {type}" for name, type in columns.items())
    engine.sql(f"CREATE TABLE t ({columns})").collect()
    started = time.monotonic()
    engine.sql(f"COPY INTO t FROM 'fs://{folder}/' FILE_FORMAT = (TYPE = {extension.upper()})").collect()
    elapsed = time.monotonic() - started
    count = str(engine.sql("SELECT count(*) FROM t").collect())
    return elapsed, int("".join(re.findall(r"│ *(\d+) │", count)))


PEERS = {"duckdb": duckdb, "chdb": chdb, "polars": polars, "databend": databend}


def main():
    peer, folder, extension, task = sys.argv[1:]
    with tempfile.TemporaryDirectory(prefix="stevedore-peers-") as target:
        result = PEERS[peer](folder, extension, target, **json.loads(task))
        print(*result, sum(path.stat().st_size for path in Path(target).rglob("*") if path.is_file()))
        # Engines that are still tidying up would only complain that their folder has gone.
        sys.stdout.flush()


if __name__ == "__main__":
    main()
