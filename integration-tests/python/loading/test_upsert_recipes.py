"""The recipes of docs/how-to/upsert.md that are written in SQL."""

import re

import guide_files
from loading.test_how_to import HOW_TO, example, run_script, wait_until
from test_docs import statements


def recipe(heading):
    return example("upsert.md", heading, "sql", {})


class Recipe:
    def __init__(self, loads, script, replacements=None):
        _, stage, *_ = next(statements(HOW_TO / "upsert.md"))
        loads.sql(stage.replace(f"'{guide_files.URL}'", loads.location).replace("CREATE", "CREATE OR REPLACE"))
        faster = {"AUTO_INGEST = TRUE": "AUTO_INGEST = TRUE MAX_DELAY = 0 LIST_INTERVAL = 200 MILLISECOND"}
        for old, new in (faster | (replacements or {})).items():
            script = script.replace(old, new)
        self.loads = loads
        self.table, self.changes = re.search(r"(\w+) FROM CHANGES (\w+)", script).groups()
        self.pipe = re.search(r"CREATE PIPE (\w+)", script)[1]
        self.folder = loads.folder / self.table
        self.folder.mkdir()
        run_script(loads.connection, script)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.loads.sql(f"DROP PIPE {self.pipe}")

    def put(self, name, content):
        """The file appears atomically, as in a bucket."""
        self.loads.write({"upload": content})
        (self.folder / name).parent.mkdir(exist_ok=True)
        (self.loads.folder / "upload").rename(self.folder / name)

    def deliver(self, day, *parts):
        for number, part in enumerate(parts):
            self.put(f"delivery={day}/{number}.csv", part)
        self.put(f"delivery={day}/_SUCCESS", "")

    def failures(self):
        return self.loads.sql("SELECT reason FROM system.pipe_files WHERE state = 'failed'")

    def rows(self, columns, *, changes):
        """The keyed table, once the change table has so many rows."""
        wait_until(lambda: self.loads.sql(f"SELECT count(*) FROM {self.changes}") == [(changes,)])
        self.loads.sql(f"ALTER TABLE {self.table} REFRESH")
        return sorted(self.loads.sql(f"SELECT {columns} FROM {self.table}"))


def test_daily_snapshots(loads):
    with Recipe(loads, recipe("Daily snapshots")) as feed:
        feed.deliver("2026-03-02", "sku,price\nbolt,1\n", "sku,price\nnut,2\n")
        feed.deliver("2026-03-01", "sku,price\nlate,9\n")
        feed.deliver("2026-03-03", "sku,price\nbolt,3\n", "sku,price\npin,four\n")
        wait_until(feed.failures)
        assert feed.rows("sku, price", changes=3) == [("bolt", 1), ("nut", 2)]
        feed.put("delivery=2026-03-03/1.csv", "sku,price\npin,4\n")
        assert feed.rows("sku, price", changes=5) == [("bolt", 3), ("pin", 4)]
        loads.sql("REVERT FILE 'prices/delivery=2026-03-03/0.csv', 'prices/delivery=2026-03-03/1.csv' IN price_files")
        assert feed.rows("sku, price", changes=3) == [("bolt", 1), ("nut", 2)]


def test_partition_overwrite(loads):
    def sales(*rows):
        return "day,amount\n" + "".join(f"2026-03-0{day},{amount}\n" for day, amount in rows)

    with Recipe(loads, recipe("Partition overwrite"), {"WITH TIES": "WITH TIES DELETE WHEN amount IS NULL"}) as feed:
        feed.deliver("2026-03-05", sales((2, 25)), sales((2, 25), (3, "")))
        feed.deliver("2026-03-04", sales((1, 10), (2, 20), (3, 30)))
        assert feed.rows("amount", changes=6) == [(10,), (25,), (25,)]
        feed.put("delivery=2026-03-05/1.csv", sales((2, 26)))
        assert feed.rows("amount", changes=5) == [(10,), (25,), (26,), (30,)]
