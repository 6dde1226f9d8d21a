"""Runs in the environment of DuckDB and chDB: executes the statements that `engine_process.EngineProcess` sends."""

import json
import os
import sys
from collections.abc import Callable
from importlib import metadata
from pathlib import Path

Execute = Callable[[str], list]


def start_duckdb(folder: Path) -> Execute:
    """Installs the extensions from their PyPI packages, so that `INSTALL iceberg` has nothing to download."""
    import duckdb

    settings = {"extension_directory": str(folder), "custom_extension_repository": str(folder / "repository")}
    connection = duckdb.connect(config=settings)
    for name in ("avro", "httpfs", "iceberg"):
        [file] = [file for file in metadata.files(f"duckdb-extension-{name}") if file.suffix == ".duckdb_extension"]
        connection.execute(f"INSTALL '{file.locate()}'")
    return lambda sql: connection.execute(sql).fetchall()


def start_clickhouse(folder: Path) -> Execute:
    """Maps `s3://` to the emulator, because ClickHouse's default is AWS."""
    from chdb.session import Session

    mapper = f"<s3><to>{os.environ['AWS_ENDPOINT_URL']}/{{bucket}}</to></s3>"
    config = folder / "config.xml"
    config.write_text(f"<clickhouse><url_scheme_mappers>{mapper}</url_scheme_mappers></clickhouse>")
    session = Session(f"{folder}/data?config-file={config}")
    session.query("SET output_format_json_quote_64bit_integers = 0")
    return lambda sql: [json.loads(line) for line in session.query(sql, "JSONCompactEachRow").bytes().splitlines()]


def main() -> None:
    engine, folder, reply_descriptor = sys.argv[1:]
    execute = {"duckdb": start_duckdb, "clickhouse": start_clickhouse}[engine](Path(folder))
    with open(int(reply_descriptor), "w", buffering=1) as replies:
        for line in sys.stdin:
            rows, error = [], None
            try:
                rows = execute(json.loads(line)["sql"])
            except Exception as failure:
                error = str(failure)
            print(json.dumps({"rows": rows, "error": error}, default=str), file=replies)


if __name__ == "__main__":
    main()
