"""A pipe with a stage and a table of its own, which loads CSV files of ids."""

import itertools
import os
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from support.coordinator_cluster import wait_for
from support.mocks.fake_bucket import FakeBucket
from support.mocks.fake_sqs import FakeSqs, object_created
from support.mocks.slow_s3 import BUCKET

Row = dict[str, Any]
Sql = Callable[[str], list[Row]]

numbers = itertools.count(1)


def csv(ids: Iterable[object]) -> bytes:
    return "".join(f"{id}\n" for id in ids).encode()


def create_integration(sql: Sql, bucket: FakeBucket, queue: FakeSqs) -> None:
    """Creates the connection `lake` and the integration `events`."""
    keys = "ACCESS_KEY_ID = 'key' SECRET_ACCESS_KEY = 'secret' REGION = 'us-east-1'"
    sql(f"CREATE CONNECTION lake STORAGE_TYPE = 's3' ENDPOINT_URL = '{bucket.endpoint}' {keys}")
    source = f"SQS = (url = '{queue.url}', connection_name = 'lake')"
    sql(f"CREATE NOTIFICATION INTEGRATION events TYPE = SQS ENABLED = TRUE {source}")


class Pipe:
    """The pipe, the stage, its directory and the table have the same name. The pipe exists after `create`."""

    def __init__(self, sql: Sql, parent_url: str, stage_options: str) -> None:
        self.sql = sql
        self.name = self.table = f"pipe_{next(numbers)}"
        self.stage_definition = f"URL = '{parent_url}/{self.name}/' {stage_options} FILE_FORMAT = (TYPE = CSV)"
        self.create_table()

    def create_table(self) -> None:
        self.sql(f"CREATE TABLE {self.table} (id BIGINT)")

    def create_stage(self) -> None:
        self.sql(f"CREATE STAGE {self.name} {self.stage_definition}")

    def copy_statement(self, options: str = "", select: str = "") -> str:
        source = f"(SELECT {select} FROM @{self.name})" if select else f"@{self.name}"
        return f"COPY INTO {self.table} FROM {source} {options}"

    def create(self, options: str, copy_options: str = "", select: str = "") -> None:
        self.sql(f"CREATE OR REPLACE PIPE {self.name} {options} AS {self.copy_statement(copy_options, select)}")

    def alter(self, action: str) -> list[Row]:
        return self.sql(f"ALTER PIPE {self.name} {action}")

    def status(self) -> Row:
        return self.sql(f"DESC PIPE {self.name}")[0]

    def files(self) -> dict[str, Row]:
        return {row["file"]: row for row in self.sql(f"SELECT * FROM system.pipe_files WHERE pipe = '{self.name}'")}

    def ids(self) -> list[int]:
        return sorted(row["id"] for row in self.sql(f"SELECT id FROM {self.table}"))

    def wait(self, is_done: Callable[[], object]) -> None:
        try:
            wait_for(is_done)
        except AssertionError as error:
            raise AssertionError(f"{self.status()}\n{list(self.files().values())[:10]}") from error

    def wait_for_status(self, **expected: object) -> None:
        self.wait(lambda: expected.items() <= self.status().items())

    def wait_for_listing(self) -> None:
        self.wait(lambda: self.status()["last_listing_on"])

    def wait_for_files(self, states: dict[str, str]) -> None:
        self.wait(lambda: {name: row["state"] for name, row in self.files().items()} == states)

    def expect(self, *ids: int) -> None:
        """Waits until the table has these ids, and checks that it has each once and no others."""
        self.wait(lambda: set(ids) <= set(self.ids()))
        assert (found := self.ids()) == sorted(ids), found


class LocalPipe(Pipe):
    """Its files do not need to settle, unless its COPY says otherwise."""

    def __init__(self, sql: Sql, parent: Path) -> None:
        super().__init__(sql, f"fs://{parent}", "COPY_OPTIONS = (SETTLE_TIME = 0)")
        self.folder = parent / self.name
        self.folder.mkdir()
        self.create_stage()

    def write(self, name: str, *ids: object, modified: float | None = None) -> None:
        """Moves a complete file into the directory."""
        temporary, path = self.folder.with_suffix(".new"), self.folder / name
        temporary.write_bytes(csv(ids))
        if modified is not None:
            os.utime(temporary, (modified, modified))
        path.parent.mkdir(parents=True, exist_ok=True)
        temporary.rename(path)


class BucketPipe(Pipe):
    """Needs `create_integration`."""

    def __init__(self, sql: Sql, bucket: FakeBucket) -> None:
        super().__init__(sql, f"s3://{BUCKET}", "CONNECTION = (CONNECTION_NAME = 'lake')")
        self.bucket = bucket
        self.create_stage()

    def event(self, name: str) -> str:
        return object_created(BUCKET, f"{self.name}/{name}")

    def write(self, name: str, *ids: object) -> str:
        """Stores a file, and returns its event without sending it."""
        self.bucket.put(f"{self.name}/{name}", csv(ids))
        return self.event(name)

    def listings(self) -> int:
        return self.bucket.listings[f"{self.name}/"]
