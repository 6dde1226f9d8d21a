"""Creates the schema in each database, and exports it with the defaults of that database's own tool.

Each function writes one directory for each format, with one file for each table.
"""

import subprocess
import tempfile
from pathlib import Path

from exports.schema import TABLES, statements
from stevedore_server import free_port
from support.programs.debezium import postgres, program, psql
from support.programs.debian import require_program
from support.programs.engine_process import embedded_engine
from support.programs.mariadb import mariadb

TIMEOUT_SECONDS = 120


def table_files(directory: Path, extension: str) -> dict[str, Path]:
    directory.mkdir()
    return {table: directory / f"{table}.{extension}" for table in TABLES}


def output_of(command: list[str], script: str) -> bytes:
    result = subprocess.run(command, input=script.encode(), stdout=subprocess.PIPE, check=True, timeout=TIMEOUT_SECONDS)
    return result.stdout


def export_postgresql(root: Path) -> None:
    require_program(program("pg_ctl"), "postgresql")
    script = [r"\encoding UTF8", *statements()]
    for table, path in table_files(root / "psql-text", "txt").items():
        script.append(rf"\copy {table} TO '{path}'")
    for table, path in table_files(root / "psql-csv", "csv").items():
        script.append(rf"\copy {table} TO '{path}' CSV HEADER")
    with postgres() as port:
        psql(port, "\n".join(script))


def export_mariadb(root: Path) -> None:
    script = statements(lambda kind: "DATETIME(6)" if kind == "TIMESTAMP" else kind, backslash=r"\\")
    with mariadb() as client:
        output_of(client, "\n".join(["CREATE DATABASE shop; USE shop;", *script]))
        for table, path in table_files(root / "mariadb-batch", "tsv").items():
            path.write_bytes(output_of([*client, "--batch", "shop"], f"SELECT * FROM {table};"))


def export_sqlite(root: Path) -> None:
    require_program("sqlite3", "sqlite3")
    # An empty -init file replaces the user's ~/.sqliterc.
    client = ["sqlite3", "-init", "/dev/null", "-bail", "-header", "-csv", str(root / "shop.sqlite")]
    output_of(client, "\n".join(statements()))
    for table, path in table_files(root / "sqlite-csv", "csv").items():
        path.write_bytes(output_of(client, f"SELECT * FROM {table};"))


def export_duckdb(root: Path) -> None:
    with tempfile.TemporaryDirectory() as home, embedded_engine("duckdb", Path(home)) as duckdb:
        for statement in statements():
            duckdb.rows(statement)
        for table, path in table_files(root / "duckdb-csv", "csv").items():
            duckdb.rows(f"COPY {table} TO '{path}'")


def clickhouse_type(kind: str) -> str:
    """Its DATE starts in 1970, and its TIMESTAMP has whole seconds."""
    wider_types = {"DATE": "Date32", "TIMESTAMP": "DateTime64(6, 'UTC')"}
    return f"Nullable({wider_types.get(kind, kind)})"


def export_clickhouse(root: Path) -> None:
    formats = {"clickhouse-tsv": "TabSeparated", "clickhouse-tsv-names": "TabSeparatedWithNames"}
    # The driver needs an S3 endpoint, which no export uses.
    s3_endpoint = f"http://127.0.0.1:{free_port()}"
    with tempfile.TemporaryDirectory() as home, embedded_engine("clickhouse", Path(home), s3_endpoint) as engine:
        for statement in statements(clickhouse_type, backslash=r"\\", engine="ENGINE = Memory"):
            engine.rows(statement)
        for directory, file_format in formats.items():
            for table, path in table_files(root / directory, "tsv").items():
                engine.rows(f"SELECT * FROM {table} INTO OUTFILE '{path}' FORMAT {file_format}")
