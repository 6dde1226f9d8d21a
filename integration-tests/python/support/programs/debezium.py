"""PostgreSQL on loopback, and Debezium's embedded engine, which writes its changes to files."""

import contextlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from stevedore_server import free_port
from support.programs.java_catalog import JVM_OPTIONS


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


@contextlib.contextmanager
def debezium(port: int, home: Path, output: Path, overrides: dict[str, str]) -> Iterator[subprocess.Popen[bytes]]:
    """Runs `DebeziumFiles.java`, and kills it at the end. The next run continues from the offsets in `home`."""
    settings = {
        "name": "files",
        "topic.prefix": "source",
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "plugin.name": "pgoutput",
        "database.hostname": "127.0.0.1",
        "database.port": port,
        "database.user": "postgres",
        "database.dbname": "postgres",
        "offset.storage.file.filename": home / "offsets",
        "offset.flush.interval.ms": 0,
        "max.batch.size": 100,
        **overrides,
    }
    properties = home / "debezium.properties"
    properties.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    [engine] = Path(os.environ["STEVEDORE_DEBEZIUM"], "lib").rglob("debezium-embedded-*.jar")
    java = Path(os.environ["STEVEDORE_SPARK_JAVA"], "lib/jvm/bin/java")
    source = Path(__file__).with_name("DebeziumFiles.java")
    class_path = os.pathsep.join(map(str, sorted(engine.parent.glob("*.jar"))))
    with subprocess.Popen([java, *JVM_OPTIONS, "-cp", class_path, source, properties, output], cwd=home) as process:
        try:
            yield process
        finally:
            process.kill()
