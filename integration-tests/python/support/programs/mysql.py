"""MySQL on loopback, with a binary log. `run` installs it if STEVEDORE_TEST_DEBEZIUM is 1."""

import contextlib
import getpass
import os
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from stevedore_server import free_port
from support.coordinator_cluster import wait_for


def program(name: str) -> str:
    return str(Path(os.environ["STEVEDORE_MYSQL"], "bin", name))


def client_command(port: int) -> list[str]:
    address = ["--host=127.0.0.1", f"--port={port}", "--user=root", "--default-character-set=utf8mb4"]
    return [program("mysql"), "--no-defaults", *address, "--batch", "--raw", "--skip-column-names"]


def mysql(port: int, script: str) -> str:
    command = [*client_command(port), "shop"]
    return subprocess.run(command, input=script, stdout=subprocess.PIPE, text=True, check=True, timeout=120).stdout


@contextlib.contextmanager
def mysql_server() -> Iterator[int]:
    """Starts a new server with the database `shop`, and yields its port."""
    port = free_port()
    # pytest's directories are too long for the path of a socket.
    with tempfile.TemporaryDirectory() as folder:
        server = [program("mysqld"), "--no-defaults", f"--datadir={folder}/data", f"--user={getpass.getuser()}"]
        subprocess.run([*server, "--initialize-insecure"], check=True)
        server += ["--bind-address=127.0.0.1", f"--port={port}", f"--socket={folder}/socket", "--mysqlx=OFF"]
        server += ["--default-time-zone=+00:00", "--sync-binlog=0", "--innodb-flush-log-at-trx-commit=0"]
        with subprocess.Popen(server) as process:

            def create_database() -> bool:
                assert process.poll() is None, "MySQL has stopped"
                command = [*client_command(port), "--execute=CREATE DATABASE shop"]
                return subprocess.run(command, capture_output=True).returncode == 0

            try:
                wait_for(create_database)
                yield port
            finally:
                process.kill()
