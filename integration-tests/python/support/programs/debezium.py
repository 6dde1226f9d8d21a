"""PostgreSQL on loopback, and Debezium's embedded engine, which writes its changes to files."""

import contextlib
import json
import os
import shutil
import subprocess
import tempfile
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path

from stevedore_server import free_port
from support.programs.java_catalog import JVM_OPTIONS

# The directories that `DebeziumFiles.java` writes. The wrapped formats have each event in a field `value`.
FORMATS = ("json", "avro", "parquet", "wrapped_avro", "wrapped_parquet")


def program(name: str) -> str:
    """Debian does not put the server's programs on PATH."""
    return str(max(Path("/usr/lib/postgresql").glob(f"*/bin/{name}"), default=name))


@contextlib.contextmanager
def postgres() -> Iterator[int]:
    """Starts a new server, and yields its port."""
    # PostgreSQL refuses to run as root.
    port, user = free_port(), "nobody" if os.geteuid() == 0 else None
    with tempfile.TemporaryDirectory() as folder:

        def control(*arguments: str) -> None:
            subprocess.run([program("pg_ctl"), "--pgdata", folder, *arguments], user=user, cwd=folder, check=True)

        if user:
            shutil.chown(folder, user)
        control("init", "-o", "--username=postgres --auth=trust --encoding=UTF8 --no-locale --no-sync")
        control("start", "-o", f"-h 127.0.0.1 -p {port} -k {folder} --wal_level=logical --fsync=off")
        try:
            yield port
        finally:
            control("stop", "--mode=immediate")


def psql_command(port: int) -> list[str]:
    return [program("psql"), "-XqAt", "--set=ON_ERROR_STOP=1", f"postgresql://postgres@127.0.0.1:{port}/postgres"]


def psql(port: int, script: str) -> str:
    command = psql_command(port)
    return subprocess.run(command, input=script, stdout=subprocess.PIPE, text=True, check=True, timeout=120).stdout


@contextlib.contextmanager
def open_transaction(port: int, script: str) -> Iterator[Callable[[], object]]:
    """Runs the script in a transaction, and yields a function that commits it."""
    with subprocess.Popen(psql_command(port), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as session:
        assert session.stdin and session.stdout
        print(f"BEGIN; {script} SELECT 'done';", file=session.stdin, flush=True)
        assert session.stdout.readline() == "done\n"
        yield lambda: session.communicate("COMMIT;\n", timeout=120)


def postgres_connector(port: int) -> dict[str, str]:
    return {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "plugin.name": "pgoutput",
        "database.port": str(port),
        "database.user": "postgres",
        "database.dbname": "postgres",
    }


def mysql_connector(port: int) -> dict[str, str]:
    return {
        "connector.class": "io.debezium.connector.mysql.MySqlConnector",
        "database.port": str(port),
        "database.user": "root",
        "database.server.id": "2",
        "database.include.list": "shop",
        "schema.history.internal": "io.debezium.storage.file.history.FileSchemaHistory",
        "schema.history.internal.file.filename": "schema-history",
        # They have a topic of their own, to which a sink of the tables does not subscribe.
        "include.schema.changes": "false",
    }


def class_path() -> str:
    """Debezium's package also has the converters, but no Parquet writer. Spark and Trino have one release of that."""
    [engine] = Path(os.environ["STEVEDORE_DEBEZIUM"], "lib").rglob("debezium-embedded-*.jar")
    [spark] = Path(os.environ["STEVEDORE_SPARK_VENV"]).glob("lib/*/site-packages/pyspark/jars")
    [parquet_avro] = Path(os.environ["STEVEDORE_TRINO"]).glob("opt/trino-server/plugin/iceberg/parquet-avro-*.jar")
    parquet = [parquet_avro, *spark.glob("parquet-*.jar"), *spark.glob("hadoop-client-*.jar")]
    return os.pathsep.join(map(str, sorted(engine.parent.glob("*.jar")) + parquet))


def signal_blocking_snapshot(home: Path, table: str) -> None:
    """Asks the engine in `home` to read a table again. Its name includes the schema or database."""
    request = {"type": "blocking", "data-collections": [table]}
    signal = {"id": str(uuid.uuid4()), "type": "execute-snapshot", "data": request}
    # The engine must not read half a line.
    (home / "next-signal").write_text(json.dumps(signal) + "\n")
    (home / "next-signal").replace(home / "signals")


@contextlib.contextmanager
def debezium(home: Path, output: Path, connector: dict[str, str]) -> Iterator[subprocess.Popen[bytes]]:
    """Runs `DebeziumFiles.java`, and kills it at the end. The next run continues from the offsets in `home`."""
    settings = {
        "name": "files",
        "topic.prefix": "source",
        "database.hostname": "127.0.0.1",
        "offset.storage.file.filename": home / "offsets",
        "offset.flush.interval.ms": 0,
        "max.batch.size": 100,
        "signal.enabled.channels": "file",
        "signal.file": home / "signals",
        "signal.poll.interval.ms": 500,
        **connector,
    }
    properties = home / "debezium.properties"
    properties.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    java = Path(os.environ["STEVEDORE_SPARK_JAVA"], "lib/jvm/bin/java")
    source = Path(__file__).with_name("DebeziumFiles.java")
    with subprocess.Popen([java, *JVM_OPTIONS, "-cp", class_path(), source, properties, output], cwd=home) as process:
        try:
            yield process
        finally:
            process.kill()
