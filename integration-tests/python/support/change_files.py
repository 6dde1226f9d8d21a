"""Generates files like those of AWS DMS and Google Datastream."""

import io
import json
from typing import Any

import fastavro
import pyarrow as pa
import pyarrow.csv
import pyarrow.parquet

Row = dict[str, Any]


def dms_file(extension: str, hour: int, rows: list[Row], **parquet_options: int) -> bytes:
    """One transaction or, if the rows have no `Op`, a full load."""
    time = f"2026-03-02 {hour:02}:00:00.000000"
    records = []
    for number, row in enumerate(rows):
        if "Op" in row:
            records.append({"Op": None, "dms_timestamp": time, **row, "change_seq": f"20260302{hour:02}{number:025}"})
        else:
            records.append({"dms_timestamp": time, **row, "change_seq": ""})
    output = io.BytesIO()
    if extension == "csv":
        pyarrow.csv.write_csv(pa.Table.from_pylist(records), output)
    else:
        pyarrow.parquet.write_table(pa.Table.from_pylist(records), output, **parquet_options)
    return output.getvalue()


def dms_full_load(*rows: tuple[str, int, str]) -> str:
    """CSV, from a time of day, an id and a value for each row."""
    lines = [f"2026-03-02 {time}.000000,{key},{value},\n" for time, key, value in rows]
    return "dms_timestamp,id,value,change_seq\n" + "".join(lines)


def dms_change(op: str, key: int, value: str, committed: str, counted: str) -> str:
    """CSV with one change. `committed` is its time of day, and `counted` the one with which its counter begins."""
    counter = f"20260302{counted.replace(':', '')}00{1:019}"
    return f"Op,dms_timestamp,id,value,change_seq\n{op},2026-03-02 {committed}.000000,{key},{value},{counter}\n"


def avro_record(record_name: str, **fields: object) -> Row:
    return {"type": "record", "name": record_name, "fields": [{"name": n, "type": t} for n, t in fields.items()]}


def datastream_event(sort_keys: list[int | str], row: Row | None, is_deleted: bool = False) -> Row:
    return {
        "read_method": "postgresql-backfill" if "" in sort_keys else "postgres-cdc-wal",
        "sort_keys": sort_keys,
        "source_metadata": {"is_deleted": is_deleted},
        "payload": row,
    }


def datastream_file(extension: str, avro_types: Row, events: list[Row]) -> bytes:
    if extension == "jsonl":
        return "".join(json.dumps(event) + "\n" for event in events).encode()
    schema = avro_record(
        "event",
        read_method="string",
        sort_keys={"type": "array", "items": ["string", "long"]},
        source_metadata=avro_record("source_metadata", is_deleted=["null", "boolean"]),
        payload=["null", avro_record("payload", **{name: ["null", kind] for name, kind in avro_types.items()})],
    )
    output = io.BytesIO()
    fastavro.writer(output, schema, events)
    return output.getvalue()
