"""Servers of the latest release and of this version, and statements that both run."""

from pathlib import Path

from adbc_driver_manager.dbapi import Connection

from stevedore_server import Server, run
from support.coordinator_cluster import wait_for
from support.releases.binaries import unpack_binary


def local_server(directory: Path, version: str | None = None) -> Server:
    """It may read the subdirectory `in`. Without a version, it is the current one."""
    program = version and str(unpack_binary(version, directory))
    (directory / "in").mkdir(exist_ok=True)
    return Server(directory / "data", allow_fs=[directory / "in"], allow_private_network=True, program=program)


def values(connection: Connection, sql: str) -> list[tuple[object, ...]]:
    return [tuple(row.values()) for row in run(connection, sql)]


def execute_task(connection: Connection, name: str) -> tuple[object, ...]:
    """Returns the state and error of the run."""
    ended = f"""SELECT state, exception_text FROM task_history('{name}')
                WHERE completed_time IS NOT NULL ORDER BY completed_time"""
    earlier = len(values(connection, ended))
    run(connection, f"EXECUTE TASK {name}")
    return wait_for(lambda: values(connection, ended)[earlier:])[0]
