"""One load of files by another engine, for load_benchmark.py, in a process of its own:

    python integration-tests/python/load_peers.py PEER FOLDER EXTENSION TASK

TASK is JSON: the `columns` with their types, a `partition` column or null, and a `where`. DuckDB and Polars write zstd
Parquet, chDB a MergeTree table, Databend a table of its own. Starting the engine is not counted. Printed are the seconds,
the number of rows that it then has, and the bytes of its files.

DuckDB and chDB also take a `query` from benchmarks/load_statements.py, and both write its result as Parquet. `skips_errors`
makes them skip bad rows, and with null `columns` they detect the schema. The files are kept if TASK names a `target` directory.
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


def clickhouse_type(kind: str) -> str:
    if kind.endswith("[]"):
        return f"Array({clickhouse_type(kind[:-2])})"
    return re.sub(r"\b[A-Z]+\b", lambda name: f"Nullable({CLICKHOUSE[name[0]]})", kind.replace("STRUCT", "Tuple"))


def duckdb(folder, extension, target, columns, partition, where, query=None, skips_errors=False):
    import duckdb

    options = f"columns = {columns}, ignore_errors = {skips_errors}".replace("'VARIANT'", "'JSON'")
    reader, options = {
        "csv": ("read_csv", f", header = false, {options}"),
        "ndjson": ("read_json", f", format = 'newline_delimited', {options}"),
        "json": ("read_json", ""),
        "parquet": ("read_parquet", ""),
    }[extension]
    source = f"{reader}('{folder}/*'{options if columns else ''})"
    query = query.format(files=source, glob=f"'{folder}/*'") if query else f"FROM {source} WHERE {where}"
    connection = duckdb.connect()
    started = time.monotonic()
    files = f"PARTITION_BY ({partition})" if partition else "PER_THREAD_OUTPUT"
    connection.execute(f"COPY ({query}) TO '{target}/t' (FORMAT parquet, COMPRESSION zstd, {files})")
    elapsed = time.monotonic() - started
    return elapsed, connection.execute(f"SELECT count(*) FROM '{target}/**/*.parquet'").fetchone()[0]


def chdb(folder, extension, target, columns, partition, where, query=None, skips_errors=False):
    from chdb import session

    columns = ", ".join(f"`{name}` {clickhouse_type(type)}" for name, type in (columns or {}).items())
    format = {"csv": "CSV", "ndjson": "JSONEachRow", "parquet": "Parquet", "avro": "Avro", "orc": "ORC"}[extension]
    source = f"file('{folder}/*', '{format}', '{columns or 'auto'}')"
    engine = session.Session(f"{target}/chdb")
    engine.query("SET date_time_input_format = 'best_effort', max_partitions_per_insert_block = 0, session_timezone = 'UTC'")
    engine.query(f"SET input_format_allow_errors_ratio = {skips_errors:d}, output_format_parquet_compression_method = 'zstd'")
    if query:
        table = f"file('{target}/t.parquet', 'Parquet')"
        insert = f"INSERT INTO FUNCTION {table} {query.format(files=source)}"
    else:
        table, parts = "d.t", f"PARTITION BY assumeNotNull({partition})" if partition else ""
        engine.query("CREATE DATABASE d ENGINE = Atomic")
        engine.query(f"CREATE TABLE {table} ({columns}) ENGINE = MergeTree {parts} ORDER BY tuple()")
        insert = f"INSERT INTO {table} SELECT * FROM {source} WHERE {where}"
    started = time.monotonic()
    engine.query(insert)
    elapsed = time.monotonic() - started
    return elapsed, int(str(engine.query(f"SELECT count() FROM {table}")).strip())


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
    with tempfile.TemporaryDirectory(prefix="stevedore-peers-") as temporary:
        task = json.loads(task)
        target = task.pop("target", temporary)
        result = PEERS[peer](folder, extension, target, **task)
        print(*result, sum(path.stat().st_size for path in Path(target).rglob("*") if path.is_file()))
        # Engines that are still tidying up would only complain that their folder has gone.
        sys.stdout.flush()


if __name__ == "__main__":
    main()
