"""A table of ids and values with a stage of CSV files and a rejects table, for tests of corrected deliveries."""

import itertools
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

from pyiceberg.catalog import load_catalog
from pyiceberg.table import Table

from support.coordinator_cluster import Cluster

COPY = "COPY INTO {t} FROM @{t} ON_ERROR = CONTINUE REJECTS = {t}_rejects"
REPLACE = f"{COPY} ON_CHANGE = REPLACE"
# The preloaded a.csv has changed, which would fail a plain COPY.
COPY_NEW = f"{COPY} ON_CHANGE = SKIP"
REVERT = "REVERT FILE 'a.csv' IN {t}"
VERIFY = "VERIFY {t} FROM @{t}"

numbers = itertools.count(1)


class DeliveryTable:
    """In statements, `{t}` is the name of the table and of its stage."""

    def __init__(self, execute: Callable[[str], list[dict]], http_port: int, folder: Path, layout: str = "") -> None:
        self.execute, self.http_port = execute, http_port
        self.name = f"deliveries_{next(numbers)}"
        self.folder = folder / self.name
        self.folder.mkdir()
        self.sql(f"CREATE TABLE {{t}} (id BIGINT, v BIGINT) {layout} AUTO_OPTIMIZE = FALSE")
        self.sql(f"CREATE STAGE {{t}} URL = 'fs://{self.folder}/' FILE_FORMAT = (TYPE = CSV)")

    def sql(self, text: str) -> list[tuple]:
        return [tuple(row.values()) for row in self.execute(text.format(t=self.name))]

    def put(self, name: str, *ids: int | str) -> None:
        """Writes a record with the value 0 for each id. A string is a bad row."""
        path = self.folder / name
        path.write_text("".join(f"{id},0\n" for id in ids))
        # Two writes within one tick of the file system's clock would look like one version.
        os.utime(path, (0, 1_700_000_000 + next(numbers)))

    def preload(self) -> "DeliveryTable":
        """Loads two files in one job, and then corrects `a.csv` in the stage."""
        self.put("a.csv", 1, 2, "old")
        self.put("b.csv", 3, 4, "other")
        self.sql(COPY)
        self.put("a.csv", 5, "new")
        return self

    def iceberg(self) -> Table:
        catalog = load_catalog("stevedore", uri=f"http://127.0.0.1:{self.http_port}/iceberg")
        return catalog.load_table(("default", self.name))

    def allow_external_rewrites(self) -> None:
        self.sql("ALTER TABLE {t} SET ALLOW_EXTERNAL_REWRITES = TRUE")

    def jobs(self) -> list[dict[str, Any]]:
        """Oldest first."""
        jobs = (job for job in self.execute("SHOW JOBS") if job["table_name"] == f"default.{self.name}")
        return sorted(jobs, key=lambda job: job["created_on"])

    def contents(self) -> tuple[list[int], list[str]]:
        """The ids of the loaded and of the rejected rows."""
        rejected = [record.removesuffix(",0") for (record,) in self.sql("SELECT raw_record FROM {t}_rejects")]
        return [id for (id,) in self.sql("SELECT id FROM {t} ORDER BY id")], sorted(rejected)

    def lose_and_restore(self, cluster: Cluster) -> None:
        # This statement waits for a checkpoint, so no commit has an unknown outcome.
        self.sql("CREATE OR REPLACE STREAM checkpointed ON TABLE {t}")
        cluster.leader().kill()
        cluster.restore()


# The contents of a preloaded table: at first, after REPLACE, and after REVERT.
PRELOADED = ([1, 2, 3, 4], ["old", "other"])
REPLACED = ([3, 4, 5], ["new", "other"])
REVERTED = ([3, 4], ["other"])
