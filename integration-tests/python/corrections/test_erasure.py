"""After the steps of docs/how-to/erase-a-person.md, no file in the warehouse has the person's name or email address."""

import itertools
import subprocess
import time

import guide_files
from stevedore_server import run
from support.coordinator_cluster import LEASE_MS, Cluster, fails, wait_for
from support.warehouse_search import search
from test_docs import DOCS, edits, statements

PAGE = DOCS / "how-to/erase-a-person.md"
HEADER = "id,version,name,email,country\n"
PERSON = "Zoe Quill,zoe@example.org"
# Prefixes, because bounds are truncated. The person's values sort last, so they are upper bounds.
TRACES = ["Zoe Q", "zoe@"]
# Snapshots and their files each outlive their last possible reader by 30 seconds.
TIMEOUT_SECONDS = 180


class Guide:
    """The page's example, with a pipe that waits less."""

    def __init__(self, connection, folder):
        self.connection = connection
        self.folder = folder
        self.ids = itertools.count(100)
        [(_, script)] = edits(PAGE, {guide_files.URL: f"fs://{folder}/"})
        subprocess.run(["sh", "-ec", script], check=True)

    def sql(self, text):
        return run(self.connection, text)

    def count(self, source):
        return self.sql(f"SELECT count(*) AS n FROM {source}")[0]["n"]

    def section(self, heading):
        lines = PAGE.read_text("utf-8").splitlines()
        start = lines.index(f"## {heading}")
        end = next(number for number in range(start + 1, len(lines)) if lines[number].startswith("## "))
        return [sql for line, sql, *_ in statements(PAGE) if start < line <= end]

    def follow(self, steps):
        """Returns the rows of the last statement."""
        for sql in steps:
            sql = sql.replace(guide_files.URL, f"fs://{self.folder}/")
            if "AUTO_INGEST" in sql:
                sql = sql.replace("AUTO_INGEST = TRUE", "AUTO_INGEST = TRUE MAX_DELAY = 0") + " SETTLE_TIME = 0"
            rows = self.sql(sql)
        return rows

    def deliver(self, *records, name=None):
        """Writes a file with the records and a new customer, whose id it returns."""
        id = next(self.ids)
        upload = self.folder / "upload"
        upload.write_text(HEADER + "".join(f"{record}\n" for record in [*records, f"{id},1,Bo,bo@example.org,UK"]))
        upload.rename(self.folder / "customers" / (name or f"{id}.csv"))
        return id

    def load(self, *records, name=None):
        id = self.deliver(*records, name=name)
        wait_for(lambda: self.count(f"changes WHERE id = {id}"))


def repeat_until_empty(find):
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while found := find():
        assert time.monotonic() < deadline, found
        time.sleep(5)


def places(warehouse):
    """The table and the kind of content of each trace."""
    return {(path.split("/")[1].split("-")[0], kind) for path, kind in search(warehouse, TRACES)}


def test_no_file_in_the_warehouse_has_a_trace_of_an_erased_person(tmp_path):
    (folder := tmp_path.resolve() / "files").mkdir()
    config = f"lease_ms = {LEASE_MS}\nkeep_unused_minutes = 0\nbackup_every_hours = 0\n"
    with Cluster(tmp_path / "cluster", 1, folder, config) as cluster, cluster.leader().connect() as connection:
        guide = Guide(connection, folder)
        guide.follow(guide.section("Example"))
        for table in ("changes", "customers"):
            guide.sql(
                f"ALTER TABLE {table} SET WRITE_MODE = MERGE_ON_READ, DEFER_REWRITES = TRUE, COMPRESS_METADATA = TRUE"
            )
        # With this many other rows, no automatic compaction applies the deletes.
        others = [f"{id},1,Al,al@example.org,NO" for id in range(1000, 1050)]
        guide.load(f"42,4,{PERSON},NO", *others)
        guide.sql("ALTER TABLE customers REFRESH")
        # The error of the second record quotes the address.
        guide.load(f"42,5,{PERSON},SE", f"42,zoe@example.org,{PERSON},SE")
        guide.sql("ALTER TABLE customers REFRESH")
        guide.sql("INSERT INTO activity SELECT id, change$action FROM new_changes")
        guide.sql("CREATE TABLE dropped AS SELECT * FROM customers")
        guide.sql("DROP TABLE dropped")

        tables = ["changes", "customers", "rejects", "dropped"]
        assert places(cluster.warehouse) >= set(itertools.product(tables, ["parquet rows", "parquet footer", "avro"]))
        for trace in TRACES:
            assert search(cluster.warehouse, [trace])
        # The search also decodes metadata files and load records.
        assert {kind for _, kind in search(cluster.warehouse, ["1.csv"])} >= {"gzip", "zstd"}

        guide.follow(guide.section("1. Keep the person out"))
        guide.deliver(f"42,6,{PERSON},UK")
        guide.follow(guide.section("2. Delete the rows"))
        assert guide.count("system.table_health WHERE delete_files > 0") == 2
        # Without the pipe's filter, a reload is held.
        with fails("undone_delete"):
            guide.sql("COPY INTO changes FROM @crm FILES = ('1.csv') FORCE = TRUE ON_WARNING = ABORT")
        guide.load("7,1,Ada King,ada@example.org,UK", f"42,1,{PERSON},UK", f"42,three,{PERSON},NO", name="1.csv")
        guide.sql("ALTER TABLE customers REFRESH")
        guide.follow(guide.section("3. Rewrite the files"))

        expiry = guide.section("4. Expire the snapshots")
        limits = [sql for sql in expiry if "DATA_RETENTION" in sql]
        guide.follow(limits)

        def expire():
            # The rejects table gets no later commit, so its current snapshot lists the removed files.
            guide.deliver(f"42,9,{PERSON},UK")
            return guide.follow(expiry[len(limits) :])

        repeat_until_empty(expire)
        guide.follow(guide.section("5. Restore the retention"))
        repeat_until_empty(lambda: search(cluster.warehouse, TRACES))

        assert guide.sql("SELECT id FROM changes WHERE name = 'Ada King'") == [{"id": 7}]
        assert run(connection, "SELECT id FROM changes WHERE email = ?", ["zoe@example.org"]) == []
        guide.load(f"42,10,{PERSON},UK")
        guide.sql("ALTER TABLE customers REFRESH")
        assert search(cluster.warehouse, TRACES) == set()
        assert search(cluster.leader().folder / "data/audit", TRACES) == set()
        # The page lists this among what remains.
        assert guide.count("system.load_warnings WHERE contains(message, 'zoe@')") == 1
        assert guide.count("customers WHERE id IN (7, 42)") == 1
        assert guide.count("customers WHERE id >= 1000") == len(others)
        assert guide.count("activity WHERE id = 42 AND action = 'DELETE'") == 4
        assert guide.count("system.pipes WHERE state = 'RUNNING' AND failed_files = 0") == 1
