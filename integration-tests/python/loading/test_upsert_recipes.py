"""The recipes of docs/how-to/upsert.md that are written in SQL, and those of earlier releases."""

import io
import json
import re
from pathlib import Path

import fastavro
import pytest

import guide_files
from loading.test_how_to import HOW_TO, example, run_script, wait_until
from support.change_files import avro_record
from test_docs import statements


def current_recipe(heading):
    return example("upsert.md", heading, "sql", {})


def released_recipe(producer):
    recipes = Path(__file__).with_name("released_recipes.sql").read_text()
    return recipes.split(f"-- {producer}\n")[1].split("\n--")[0]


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


def test_released_dms_recipe(loads):
    def changes(*rows):
        return "Op,id,city,change_seq\n" + "".join(f"{row},2026030210000000{n:019}\n" for n, row in rows)

    with Recipe(loads, released_recipe("AWS DMS")) as feed:
        feed.put("20260302-2.csv", changes((10, "U,1,Roem"), (11, "D,2,"), (12, "D,4,")))
        feed.put("20260302-1.csv", changes((7, "D,3,"), (8, "I,3,Baku"), (9, "U,1,Bern")))
        feed.put("LOAD00000001.csv", "id,city,change_seq\n1,Oslo,\n2,Lima,\n3,Kyiv,\n4,Riga,\n")
        assert feed.rows("id, city", changes=10) == [(1, "Roem"), (3, "Baku")]
        feed.put("20260302-2.csv", changes((10, "U,1,Rome"), (11, "D,2,")))
        assert feed.rows("id, city", changes=9) == [(1, "Rome"), (3, "Baku"), (4, "Riga")]


def test_released_debezium_recipe(loads):
    def event(op, lsn, id, balance="1.00", note=None):
        images = {"before": None, "after": None}
        images["before" if op == "d" else "after"] = {"id": id, "balance": balance, "note": note}
        return json.dumps({"op": op, "source": {"lsn": lsn}, **images}) + ("\nnull\n" if op == "d" else "\n")

    with Recipe(loads, released_recipe("Debezium")) as feed:
        feed.put("snapshot.json", event("r", 9, 1) + event("r", 9, 2))
        feed.put("1.json", event("u", 9, 1, "2.50") + event("d", 10, 2) + event("c", 10, 3))
        feed.put("2.json", event("u", 11, 3, note="__debezium_unavailable_value"))
        feed.put("3.json", event("c", 12, 4, "BNI="))
        wait_until(lambda: len(feed.failures()) == 2)
        assert feed.rows("id, balance, note", changes=5) == [(1, 2.5, None), (3, 1, None)]
        feed.put("2.json", event("u", 11, 3, note="long"))
        feed.put("1.json", event("d", 10, 2) + event("c", 10, 3))
        feed.put("3.json", event("c", 12, 4, "12.25") * 3)
        assert feed.rows("id, balance, note", changes=8) == [(1, 1, None), (3, 1, "long"), (4, 12.25, None)]


DATASTREAM_SCHEMA = avro_record(
    "products",
    sort_keys={"type": "array", "items": ["string", "long"]},
    source_metadata=avro_record("source_metadata", is_deleted=["null", "boolean"]),
    payload=avro_record("payload", id=["null", "long"], name=["null", "string"]),
)


@pytest.mark.parametrize("kind", ["AVRO", "NDJSON"])
def test_released_datastream_recipe(loads, kind):
    def events(*rows):
        records = [
            {"sort_keys": keys, "source_metadata": {"is_deleted": not name}, "payload": {"id": id, "name": name}}
            for *keys, id, name in rows
        ]
        if kind == "NDJSON":
            return "\n".join(map(json.dumps, records))
        fastavro.writer(out := io.BytesIO(), DATASTREAM_SCHEMA, records)
        return out.getvalue()

    with Recipe(loads, released_recipe("Google Datastream"), {"AVRO": kind}) as feed:
        feed.put("z_backfill", events((9, "", 1, "bolt"), (9, "", 2, "nut")))
        feed.put("cdc", events((10, "10/10", 1, "screw"), (10, "10/F", 1, "pin"), (10, "F/FF", 1, None)))
        assert feed.rows("id, name", changes=5) == [(1, "screw"), (2, "nut")]
        feed.put("cdc", events((10, "F/FF", 2, None)))
        assert feed.rows("id, name", changes=3) == [(1, "bolt")]


def test_daily_snapshots(loads):
    with Recipe(loads, current_recipe("Daily snapshots")) as feed:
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

    with Recipe(
        loads, current_recipe("Partition overwrite"), {"WITH TIES": "WITH TIES DELETE WHEN amount IS NULL"}
    ) as feed:
        feed.deliver("2026-03-05", sales((2, 25)), sales((2, 25), (3, "")))
        feed.deliver("2026-03-04", sales((1, 10), (2, 20), (3, 30)))
        assert feed.rows("amount", changes=6) == [(10,), (25,), (25,)]
        feed.put("delivery=2026-03-05/1.csv", sales((2, 26)))
        assert feed.rows("amount", changes=5) == [(10,), (25,), (26,), (30,)]
