"""Generates Debezium's events, and the files that Kafka Connect's sinks write of them."""

import base64
import io
import json
from collections.abc import Mapping

import fastavro
import pyarrow as pa
import pyarrow.parquet

from support.change_files import Row, avro_record

PLACEHOLDER = "__debezium_unavailable_value"
# Types of Kafka Connect's schemas.
INT32 = {"type": "int32"}
STRING = {"type": "string"}
NUMERIC = {"type": "struct", "name": "io.debezium.data.VariableScaleDecimal"}
BIT_12 = {"type": "bytes", "name": "io.debezium.data.Bits", "parameters": {"length": "12"}}


def postgres_source(lsn: int, table: str = "orders") -> Row:
    return {"connector": "postgresql", "snapshot": "false", "schema": "public", "table": table, "lsn": lsn}


def mysql_source(position: int) -> Row:
    """Of the first row of a statement."""
    return {"connector": "mysql", "snapshot": "false", "file": "binlog.000001", "pos": position, "row": 0}


def event(op: str, source: Row, row: Row | None = None) -> Row:
    images = {"before": row, "after": None} if op == "d" else {"before": None, "after": row}
    return {**images, "source": source, "op": op}


def snapshot(source: Row, *rows: Row) -> list[Row]:
    marks = ["true"] * (len(rows) - 1) + ["last_in_data_collection"]
    return [event("r", source | {"snapshot": mark}, row) for mark, row in zip(marks, rows, strict=True)]


def unscaled_bytes(unscaled: int) -> bytes:
    return unscaled.to_bytes(unscaled.bit_length() // 8 + 1, "big", signed=True)


def json_lines(*records: Row) -> str:
    """Bytes become Base64."""
    lines = (json.dumps(record, default=lambda value: base64.b64encode(value).decode()) for record in records)
    return "".join(f"{line}\n" for line in lines)


def json_with_schemas(types: Mapping[str, Row], *events: Row) -> str:
    columns = [{"field": name, "optional": name != "id", **kind} for name, kind in types.items()]
    images = [{"field": image, "type": "struct", "optional": True, "fields": columns} for image in ("before", "after")]
    return json_lines(*({"schema": {"type": "struct", "fields": images}, "payload": payload} for payload in events))


def avro_envelope(types: Mapping[str, object]) -> Row:
    """For events from PostgreSQL. As in the converter's schema, `after` only names the type of `before`."""
    columns = {name: kind if name == "id" else ["null", kind] for name, kind in types.items()}
    source = avro_record("Source", connector="string", snapshot="string", schema="string", table="string", lsn="long")
    before = ["null", avro_record("Value", **columns)]
    return avro_record("Envelope", before=before, after=["null", "Value"], source=source, op="string")


def avro_file(avro_types: Mapping[str, object], *events: Row) -> bytes:
    output = io.BytesIO()
    fastavro.writer(output, avro_envelope(avro_types), events)
    return output.getvalue()


def parquet_file(avro_types: Mapping[str, object], arrow_types: Mapping[str, pa.DataType], *events: Row) -> bytes:
    """Like parquet-avro, it stores the Avro schema in the footer, and no Arrow schema."""
    row = pa.struct(pa.field(name, kind, nullable=name != "id") for name, kind in arrow_types.items())
    source = pa.array([events[0]["source"]]).type
    schema = pa.schema({"before": row, "after": row, "source": source, "op": pa.string()})
    output = io.BytesIO()
    with pyarrow.parquet.ParquetWriter(output, schema, store_schema=False) as writer:
        writer.write_table(pa.Table.from_pylist(list(events), schema))
        writer.add_key_value_metadata({"parquet.avro.schema": json.dumps(avro_envelope(avro_types))})
    return output.getvalue()
