"""Random tables are unloaded twice into one location, and DuckDB reads back exactly the second result."""

import itertools
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from random import Random

import duckdb
import pyarrow as pa
import pytest

SCHEMA = pa.schema(
    {
        "id": pa.int64(),
        "text": pa.string(),
        "amount": pa.decimal128(12, 2),
        "day": pa.date32(),
        "seen": pa.timestamp("us", "UTC"),
        "dept": pa.string(),
    }
)
COLUMNS = "{id: 'BIGINT', text: 'VARCHAR', amount: 'DECIMAL(12,2)', day: 'DATE', seen: 'TIMESTAMPTZ', dept: 'VARCHAR'}"
READERS = {
    "PARQUET": "read_parquet(?, {})",
    "NDJSON": "read_ndjson(?, columns = {columns}, {})",
    "CSV": "read_csv(?, columns = {columns}, auto_detect = false, nullstr = '\\N', allow_quoted_nulls = false, {})",
    "TSV": "read_csv(?, columns = {columns}, auto_detect = false, nullstr = '\\N', delim = '\t', quote = '', {})",
}
TEXTS = ["", " a ", "=1+1", 'say "hi"', "a,b", "größe", "NULL"]
DEPTS = ["R/D", "R", "50%25", "a=b", "why?", "ü ö", "NULL"]
# New York and Lord Howe repeat a local time soon after these.
INSTANTS = [datetime(2026, 11, 1, 5, tzinfo=timezone.utc), datetime(2026, 4, 4, 14, 30, tzinfo=timezone.utc)]
CASES = list(itertools.product(READERS, ["UTC", "America/New_York", "Australia/Lord_Howe"], [False, True]))


def random_rows(random, count, texts):
    def value(made):
        return None if random.random() < 0.1 else made

    return [
        {
            "id": id,
            "text": value(random.choice(texts)),
            "amount": value(Decimal(random.randint(-(10**11), 10**11)).scaleb(-2)),
            "day": value(date(1970, 1, 1) + timedelta(random.randint(-30_000, 30_000))),
            "seen": value(random.choice(INSTANTS) + timedelta(microseconds=random.randrange(7_200_000_000))),
            "dept": value(random.choice(DEPTS)),
        }
        for id in random.sample(range(1 << 40), count)
    ]


@pytest.mark.parametrize(("kind", "zone", "is_partitioned"), CASES)
def test_a_location_reads_back_as_the_last_result(loads, kind, zone, is_partitioned):
    random = Random(f"{kind} {zone} {is_partitioned}")
    # DuckDB does not know the escapes of TSV.
    texts = TEXTS + ([] if kind == "TSV" else ["two\nlines", "C:\\new\t"])
    loads.write({"data_dictionary.txt": "kept"})
    loads.sql(f"SET timezone = '{zone}'")
    expected = []
    for count in (3000, random.choice([0, 3, 50])):
        rows = random_rows(random, count + 1, texts)
        with loads.connection.cursor() as cursor:
            cursor.adbc_ingest("t", pa.Table.from_pylist(rows, SCHEMA), mode="replace")
        # ADBC cannot send a table without rows.
        loads.sql(f"DELETE FROM t WHERE id = {rows.pop()['id']}")
        loads.sql(
            f"COPY INTO {loads.location} FROM t "
            + ("PARTITION BY ('key=' || dept) " if is_partitioned else "")
            + f"FILE_FORMAT = (TYPE = {kind}) MAX_FILE_SIZE = 20000 OVERWRITE = TRUE "
            + f"INCLUDE_QUERY_ID = {random.choice([True, False])}"
        )
        written = {row["dept"] for row in rows}
        expected = rows + [row for row in expected if is_partitioned and row["dept"] not in written]

    assert (loads.folder / "data_dictionary.txt").exists()
    found = []
    if paths := [str(path) for path in loads.folder.rglob(f"*.{kind.lower()}")]:
        partitions = "hive_types = {key: 'VARCHAR'}" if is_partitioned else "hive_partitioning = false"
        reader = READERS[kind].format(partitions, columns=COLUMNS)
        found = duckdb.execute(f"FROM {reader}", [paths]).to_arrow_table().to_pylist()
    for row in found:
        assert row.pop("key", row["dept"]) == row["dept"]
    assert sorted(found, key=lambda row: row["id"]) == sorted(expected, key=lambda row: row["id"])
