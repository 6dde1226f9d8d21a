"""One load from S3 to S3 by another engine, for store_benchmark.py, in a process of its own:

    python -m benchmarks.store_peers PEER ENDPOINT EXTENSION COLUMNS

It reads the bucket's `in/` and writes zstd Parquet to `out/`, with the engine's default settings. COLUMNS is JSON.
Prints the seconds, without the start of the engine.
"""

import importlib.util
import json
import sys
import time
from collections.abc import Callable
from pathlib import Path

from load_peers import CLICKHOUSE
from support.mocks.slow_s3 import BUCKET

KEY, SECRET, REGION = "key", "secret", "us-east-1"
Load = Callable[[], object]


def duckdb(endpoint: str, extension: str, columns: dict[str, str]) -> Load:
    connection = importlib.import_module("duckdb").connect(config={"autoinstall_known_extensions": False})
    package = importlib.util.find_spec("duckdb_extension_httpfs")
    httpfs = next(Path(package.origin).parent.rglob("*.duckdb_extension")) if package and package.origin else "httpfs"
    connection.execute(f"LOAD '{httpfs}'")
    connection.execute(f"""CREATE SECRET (TYPE s3, KEY_ID '{KEY}', SECRET '{SECRET}', REGION '{REGION}',
        ENDPOINT '{endpoint.removeprefix("http://")}', USE_SSL false, URL_STYLE 'path')""")
    files = f"'s3://{BUCKET}/in/*'"
    source = (
        f"read_csv({files}, header = false, columns = {columns})" if extension == "csv" else f"read_parquet({files})"
    )
    options = "FORMAT parquet, COMPRESSION zstd, PER_THREAD_OUTPUT"
    return lambda: connection.execute(f"COPY (FROM {source}) TO 's3://{BUCKET}/out' ({options})")


def chdb(endpoint: str, extension: str, columns: dict[str, str]) -> Load:
    session = importlib.import_module("chdb.session").Session()
    session.query("SELECT 1")
    structure = ", ".join(f"`{name}` Nullable({CLICKHOUSE[kind]})" for name, kind in columns.items())

    def table(path: str, file_format: str) -> str:
        return f"s3('{endpoint}/{BUCKET}/{path}', '{KEY}', '{SECRET}', '{file_format}', '{structure}')"

    source = table("in/*", {"csv": "CSV", "parquet": "Parquet"}[extension])
    settings = "date_time_input_format = 'best_effort', output_format_parquet_compression_method = 'zstd'"
    target = table("out/t.parquet", "Parquet")
    return lambda: session.query(f"INSERT INTO FUNCTION {target} SELECT * FROM {source} SETTINGS {settings}")


def polars(endpoint: str, extension: str, columns: dict[str, str]) -> Load:
    pl = importlib.import_module("polars")
    types = {"BIGINT": pl.Int64, "VARCHAR": pl.String, "TIMESTAMP": pl.Datetime("us"), "DOUBLE": pl.Float64}
    types |= {"INTEGER": pl.Int32, "BOOLEAN": pl.Boolean, "DATE": pl.Date}
    options = {"aws_endpoint_url": endpoint, "aws_allow_http": "true", "aws_region": REGION}
    options |= {"aws_access_key_id": KEY, "aws_secret_access_key": SECRET}
    store = {"storage_options": options, "credential_provider": None}

    def load() -> None:
        files = f"s3://{BUCKET}/in/*"
        schema = {name: types[kind] for name, kind in columns.items()}
        is_csv = extension == "csv"
        frame = (
            pl.scan_csv(files, has_header=False, schema=schema, **store) if is_csv else pl.scan_parquet(files, **store)
        )
        frame.sink_parquet(f"s3://{BUCKET}/out/t.parquet", compression="zstd", **store)

    return load


PEERS = {"chdb": chdb, "duckdb": duckdb, "polars": polars}


def main() -> None:
    peer, endpoint, extension, columns = sys.argv[1:]
    load = PEERS[peer](endpoint, extension, json.loads(columns))
    started = time.monotonic()
    load()
    print(time.monotonic() - started, flush=True)


if __name__ == "__main__":
    main()
