"""The raw record of a rejected row in a binary format has every column of the file, whatever its type."""

import json
from datetime import date, datetime, time, timedelta
from decimal import Decimal

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyarrow import feather, orc

from stevedore_server import run

pytestmark = pytest.mark.usefixtures("database")

COMMON = {
    "id": pa.array(["1", "x", "3", "y"]),
    "amount": pa.array([None, Decimal("1.50"), None, None]),
    "day": pa.array([None, date(2024, 2, 29), None, None]),
    "seen": pa.array([None, datetime(2024, 1, 2, 3, 4, 5), None, None], pa.timestamp("ns")),
    "bytes": pa.array([b"", b"\xff\x00", None, None]),
    "ratio": pa.array([0.5, float("nan"), None, None]),
    "nested": pa.array([{"days": []}, {"days": [date(2020, 1, 1), None]}, None, None]),
    "map": pa.array([[("a", 1)], [("b", 2)], None, None], pa.map_(pa.string(), pa.int32())),
}
NOT_IN_ORC = {
    "category": pa.array(["a", "b", None, None]).dictionary_encode(),
    "nothing": pa.nulls(4),
    "clock": pa.array([None, time(1, 2), None, None]),
    "elapsed": pa.array([None, timedelta(seconds=5), None, None]),
    "wide": pa.array([None, Decimal("1.5"), None, None], pa.decimal256(60, 1)),
    "vector": pa.array([[1, 2], [3, 4], [5, 6], [7, 8]], pa.list_(pa.float32(), 2)),
}
ONLY_IN_ARROW = {
    "view": pa.array(["a", "longer than twelve bytes", None, None], pa.string_view()),
    "runs": pa.RunEndEncodedArray.from_arrays([1, 3, 4], ["a", "b", None]),
    "union": pa.UnionArray.from_sparse(pa.array([0, 1, 0, 0], pa.int8()), [pa.array([1, 2, 3, None]), COMMON["id"]]),
}


@pytest.mark.parametrize(
    ("kind", "write", "columns"),
    [
        ("orc", orc.write_table, COMMON),
        ("parquet", pq.write_table, COMMON | NOT_IN_ORC),
        ("arrow", feather.write_feather, COMMON | NOT_IN_ORC | ONLY_IN_ARROW),
    ],
)
def test_a_raw_record_equals_the_whole_row_in_a_query(connection, files, kind, write, columns):
    write(pa.table(columns), str(files / f"a.{kind}"))
    run(connection, "CREATE TABLE t (id INT)")
    run(
        connection,
        f"COPY INTO t (id) FROM @{files.stage} FILE_FORMAT = (TYPE = {kind}) ON_ERROR = CONTINUE REJECTS = r",
    )
    assert run(connection, "SELECT id FROM t ORDER BY id") == [{"id": 1}, {"id": 3}]
    records = [json.loads(row["raw_record"]) for row in run(connection, 'SELECT * FROM r ORDER BY "row"')]
    rows = run(
        connection, f"SELECT $1 AS whole FROM @{files.stage} (FILE_FORMAT => '{kind}') WHERE id > 'a' ORDER BY id"
    )
    assert records == [json.loads(row["whole"]) for row in rows]
    assert list(records[0]) == list(columns)
