"""TPC-H's eight tables, from DuckDB's EXPORT DATABASE through S3, equal their sources."""

import os
import subprocess
import sys
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path

import duckdb
import pytest
from adbc_driver_flightsql.dbapi import Connection

from loading.test_how_to import count, s3_client, s3_endpoint, wait_until  # noqa: F401
from stevedore_server import Server, run

BUCKET = "database-exports"
TABLES = ["customer", "lineitem", "nation", "orders", "part", "partsupp", "region", "supplier"]


@pytest.fixture(scope="module")
def source(tmp_path_factory: pytest.TempPathFactory) -> Iterator[duckdb.DuckDBPyConnection]:
    directory = tmp_path_factory.mktemp("tpch")
    generator = Path(sys.executable).with_name("tpchgen-cli")
    subprocess.run([generator, "parquet", "--scale-factor", "0.002", "--output-dir", directory], check=True)
    with duckdb.connect() as database:
        for table in TABLES:
            database.execute(f"CREATE TABLE {table} AS FROM '{directory / table}.parquet'")
        yield database


@pytest.mark.parametrize("extension", ["csv", "parquet"])
@pytest.mark.parametrize("command", ["load", "init"])
def test_every_table_equals_its_source(
    server: Server,
    connection: Connection,
    s3_endpoint: str,  # noqa: F811
    source: duckdb.DuckDBPyConnection,
    tmp_path: Path,
    command: str,
    extension: str,
) -> None:
    database = f"tpch_{command}_{extension}"
    source.execute(f"EXPORT DATABASE '{tmp_path}/export' (FORMAT {extension})")
    client = s3_client(s3_endpoint)
    client.create_bucket(Bucket=BUCKET)
    for file in (tmp_path / "export").iterdir():
        client.put_object(Bucket=BUCKET, Key=f"{database}/{file.name}", Body=file.read_bytes())
    environment = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
    environment |= {"AWS_ENDPOINT_URL": s3_endpoint, "AWS_REGION": "us-east-1"}
    environment |= {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret"}

    def stevedore(*arguments: str) -> str:
        words = [server.program, *arguments, "--addr", server.address]
        result = subprocess.run(words, env=environment, cwd=tmp_path, capture_output=True, text=True, check=False)
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout + result.stderr

    files = [f"s3://{BUCKET}/{database}/", "--tables", "{table}." + extension]
    if command == "load":
        printed = stevedore("load", *files, "--into", database + ".{table}")
    else:
        printed = stevedore("init", *files, "--into", database, "--kind", "append", "--output", "feeds")
        stevedore("apply", "feeds")
        wait_until(lambda: all(count(connection, f"{database}.{table}") for table in TABLES))
    assert "'load.sql', 'schema.sql'" in printed

    for table in TABLES:
        expected = source.sql(f"FROM {table}")
        rows = run(connection, f"SELECT * FROM {database}.{table}")
        assert list(rows[0]) == expected.columns
        assert sorted(tuple(map(as_decimal, row.values())) for row in rows) == sorted(expected.fetchall()), table


def as_decimal(value: object) -> object:
    """CSV declares no types, so a price may be inferred as DOUBLE."""
    return Decimal(repr(value)) if isinstance(value, float) else value
