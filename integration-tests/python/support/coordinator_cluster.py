"""Coordinators and a worker as separate processes on loopback ports, which tests can pause, kill and restore."""

import contextlib
import os
import shutil
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from pathlib import Path
from typing import Any, TypeVar

import adbc_driver_flightsql.dbapi
import adbc_driver_manager
import pytest

from stevedore_server import CLIENT_OPTIONS, binary, free_port, run

SEALING_KEY = "c3Nzc3Nzc3Nzc3Nzc3Nzc3Nzc3Nzc3Nzc3Nzc3Nzc3M="
TIMEOUT_SECONDS = 60
# An ended job's leftover files are deleted after one lease period.
LEASE_MS = 3000

T = TypeVar("T")


def wait_for(find: Callable[[], T | None]) -> T:
    """Returns the first result that is true."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not (found := find()):
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.1)
    return found


def fails(message: str | None = None) -> contextlib.AbstractContextManager[Any]:
    return pytest.raises(adbc_driver_manager.Error, match=message)


def in_background(function: Callable[..., T], *arguments: object) -> Callable[[], T]:
    """Returns a function that waits for the result."""
    future: Future[T] = Future()

    def call() -> None:
        try:
            future.set_result(function(*arguments))
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=call, daemon=True).start()
    return lambda: future.result(TIMEOUT_SECONDS)


class Process:
    def __init__(self, folder: Path, arguments: list[str]) -> None:
        self.folder = folder
        self.program = binary()
        self.arguments = [*arguments, f"--data-dir={folder / 'data'}"]
        self.environment = os.environ | {
            "STEVEDORE_SEALING_KEY": SEALING_KEY,
            "STEVEDORE_TEST_PAUSE_DIR": str(folder / "pause"),
        }
        (folder / "pause").mkdir(parents=True)

    def start(self) -> None:
        with open(self.folder / "log", "ab") as log:
            command = [self.program, *self.arguments]
            self.process = subprocess.Popen(command, env=self.environment, stdout=log, stderr=log)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


class Coordinator(Process):
    def __init__(self, folder: Path, cluster_port: int, options: list[str]) -> None:
        port, self.http_port, self.cluster_port = free_port(), free_port(), cluster_port
        self.address = f"grpc://127.0.0.1:{port}"
        listen = [f"--listen=127.0.0.1:{port}", f"--cluster-listen=127.0.0.1:{cluster_port}"]
        listen.append(f"--http=127.0.0.1:{self.http_port}")
        super().__init__(folder, ["coordinator", f"--name={folder.name}", *listen, *options])

    def connect(self) -> adbc_driver_flightsql.dbapi.Connection:
        return adbc_driver_flightsql.dbapi.connect(self.address, db_kwargs=CLIENT_OPTIONS, autocommit=True)

    def sql(self, text: str) -> list[dict[str, Any]]:
        with self.connect() as connection:
            rows: list[dict[str, Any]] = run(connection, text)
            return rows

    def is_leader(self) -> bool:
        return self.sql("SELECT name FROM system.members WHERE role = 'leader'") == [{"name": self.folder.name}]

    def voters(self) -> int:
        try:
            return len(self.sql("SELECT id FROM system.members WHERE role <> 'learner'"))
        except adbc_driver_manager.Error:
            return 0

    @contextlib.contextmanager
    def pause(self, point: str) -> Iterator[Callable[[], None]]:
        """Stops work at a pause point, and yields a function that waits until some work has arrived there."""
        path = self.folder / "pause" / point
        # The coordinator reads this file. Unlike a regular file, a FIFO reveals that it has a reader.
        os.mkfifo(path)

        def release_reader(replace: Callable[[], object]) -> bool:
            try:
                writer = os.open(path, os.O_WRONLY | os.O_NONBLOCK)
            except OSError:
                return False
            replace()
            os.close(writer)
            return True

        def wait_for_arrival() -> None:
            regular = path.with_suffix(".new")
            regular.touch()
            wait_for(lambda: release_reader(lambda: regular.rename(path)))

        try:
            yield wait_for_arrival
        finally:
            if not release_reader(path.unlink):
                path.unlink()

    def back_up(self) -> None:
        subprocess.run([self.program, "backup", f"--addr={self.address}"], check=True, timeout=TIMEOUT_SECONDS)

    def restore(self) -> None:
        """Replaces the state of a stopped coordinator with the newest backup."""
        shutil.rmtree(self.folder / "data")
        command = [self.program, "restore", *self.arguments[1:]]
        subprocess.run(command, env=self.environment, check=True, timeout=TIMEOUT_SECONDS)


class Cluster:
    """Runs from entering a `with` block until leaving it. It may access `allow_fs` and loopback addresses."""

    def __init__(
        self, folder: Path, size: int, allow_fs: Path, config: str = f"lease_ms = {LEASE_MS}\n", warehouse_url: str = ""
    ) -> None:
        folder.mkdir(exist_ok=True)
        (folder / "coordinator.toml").write_text(config)
        self.warehouse = folder / "warehouse"
        ports = [free_port() for _ in range(size)]
        urls = [f"http://127.0.0.1:{port}" for port in ports]
        options = [
            f"--config={folder / 'coordinator.toml'}",
            f"--warehouse={warehouse_url or self.warehouse}",
            f"--allow-fs={allow_fs}",
            "--allow-private-network",
            *(f"--join={url}" for url in urls),
        ]
        self.coordinators = [Coordinator(folder / f"coordinator-{n}", port, options) for n, port in enumerate(ports)]
        worker = ["worker", "--id=w", "--flight-listen=127.0.0.1:0", *(f"--coordinator={url}" for url in urls)]
        self.worker = Process(folder / "worker", worker)

    def __enter__(self) -> "Cluster":
        with contextlib.ExitStack() as stack:
            for process in [*self.coordinators, self.worker]:
                process.start()
                stack.callback(process.kill)
            self.wait_until_ready()
            self.processes = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self.processes.close()

    def wait_until_ready(self) -> None:
        wait_for(lambda: all(coordinator.voters() == len(self.coordinators) for coordinator in self.coordinators))

    def restore(self) -> None:
        """Restarts a cluster whose only coordinator was killed, from the newest backup."""
        [coordinator] = self.coordinators
        coordinator.restore()
        self.worker.kill()
        coordinator.start()
        self.worker.start()
        self.wait_until_ready()

    def leader(self) -> Coordinator:
        def only_leader() -> Coordinator | None:
            leaders = [coordinator for coordinator in self.coordinators if coordinator.is_leader()]
            return leaders[0] if len(leaders) == 1 else None

        return wait_for(only_leader)

    def follower(self) -> Coordinator:
        leader = self.leader()
        return next(coordinator for coordinator in self.coordinators if coordinator is not leader)
