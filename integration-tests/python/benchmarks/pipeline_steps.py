"""Steps of pipelines for load_benchmark.py: change events, logs, masking, and tables that derive from other tables.

Where Stevedore reads a table, DuckDB reads the Parquet files from which that table was loaded.
"""

from benchmarks.load_shapes import SHAPES, types_of
from benchmarks.load_statements import STATEMENTS, Statement
from load_peers import COLUMNS

BOOKINGS = {"id": "BIGINT", "customer": "BIGINT", "note": "VARCHAR"}
CHANGES = types_of(SHAPES["changes"])
LATEST = "QUALIFY row_number() OVER (PARTITION BY id ORDER BY version DESC) = 1"
OWNERS = "SELECT concat('vehicle-', lpad(number::VARCHAR, 5, '0')) AS plate, concat('owner ', number) AS holder FROM"
CATEGORY = "CASE WHEN {} ILIKE '%tunnel%' THEN 'covered' WHEN {} IN ('camera_1', 'camera_2') THEN 'front' END"


def load_source_table(columns: dict[str, str], source: str = "@s") -> tuple[str, ...]:
    definitions = ", ".join(map(" ".join, columns.items()))
    return f"CREATE TABLE raw ({definitions})", f"COPY INTO raw FROM {source}"


PIPELINE_STEPS = {
    "debezium-paths": Statement(
        "debezium",
        BOOKINGS | {"op": "VARCHAR", "lsn": "BIGINT", "sent": "TIMESTAMP"},
        """(SELECT coalesce($1:after.id::BIGINT, $1:before.id::BIGINT), $1:after.customer::BIGINT,
            $1:after.note::VARCHAR, $1:op::VARCHAR, $1:source.lsn::BIGINT, to_timestamp($1:ts_ms::BIGINT, 3)
            FROM @s)""",
        {
            "duckdb": """SELECT coalesce(after.id, before.id) AS id, after.customer, after.note, op, source.lsn,
                epoch_ms(ts_ms) AS sent FROM {files}"""
        },
    ),
    "debezium-format": Statement(
        "debezium",
        BOOKINGS | {"price": "DOUBLE", "due": "DATE"},
        "@s FILE_FORMAT = (TYPE = NDJSON CHANGE_FORMAT = DEBEZIUM)",
        {"duckdb": "SELECT unnest(coalesce(after, before)), op, source.lsn FROM {files}"},
        own_columns={"_sequence": "VARCHAR", "_deleted": "BOOLEAN"},
    ),
    "audit-logs": Statement(
        "audit",
        types_of(SHAPES["audit"]),
        queries={
            "duckdb": """SELECT unnest(Records, max_depth := 2) FROM read_json({glob},
                columns = {{Records: 'STRUCT(id BIGINT, action VARCHAR, sent TIMESTAMP, request JSON)[]'}})"""
        },
    ),
    "json-in-csv": Statement(
        "json-field",
        {"id": "BIGINT", "imo": "BIGINT", "class": "VARCHAR", "link": "VARCHAR"},
        """(SELECT $1::BIGINT, parse_json($2):ship.imo::BIGINT, parse_json($2):ship.class::VARCHAR,
            parse_json($2):document.link::VARCHAR FROM @s)""",
        {
            "duckdb": """SELECT id, found[1]::BIGINT AS imo, found[2] AS class, found[3] AS link
                FROM (SELECT id, body ->> ['$.ship.imo', '$.ship.class', '$.document.link'] AS found FROM {files})"""
        },
    ),
    "variant-paths": Statement(
        "documents",
        {"id": "BIGINT", "imo": "BIGINT", "lat": "DOUBLE", "code": "BIGINT"},
        setup=load_source_table({"body": "VARIANT"}, "(SELECT parse_json(body) FROM @s)"),
        create="""AS SELECT body:id::BIGINT AS id, body:ship.imo::BIGINT AS imo, body:ship.position.lat::DOUBLE AS lat,
            body:boxes[0].code::BIGINT AS code FROM raw WHERE body:ship.class::VARCHAR <> 'tug'""",
        queries={
            "duckdb": """SELECT found[1]::BIGINT AS id, found[2]::BIGINT AS imo, found[3]::DOUBLE AS lat,
                found[4]::BIGINT AS code
                FROM (SELECT body ->> ['$.id', '$.ship.imo', '$.ship.position.lat', '$.boxes[0].code', '$.ship.class']
                    AS found FROM {files})
                WHERE found[5] <> 'tug'"""
        },
    ),
    "flatten-parquet": Statement(
        "events-parquet",
        STATEMENTS["flatten"].columns,
        """(SELECT id, box.value:code::BIGINT, box.value:pallets::BIGINT, box.value:weight::DOUBLE
            FROM @s, LATERAL FLATTEN(INPUT => boxes) AS box)""",
        {"duckdb": STATEMENTS["flatten"].queries["duckdb"]},
    ),
    "european": Statement(
        "european",
        types_of(SHAPES["european"]),
        queries={
            "duckdb": """FROM read_csv({glob}, header = false, encoding = 'latin-1', delim = ';',
                decimal_separator = ',', dateformat = '%d.%m.%Y',
                columns = {{customer: 'BIGINT', price: 'DECIMAL(12, 2)', due: 'DATE', note: 'VARCHAR'}})"""
        },
    ),
    "masking": Statement(
        "csv",
        {"id": "BIGINT", "digest": "VARCHAR", "category": "VARCHAR", "cell": "DECIMAL(9, 2)"},
        f"""(SELECT $1::BIGINT, sha2($9, 256), {CATEGORY.format("$9", "$3")}, round($5::DECIMAL(9, 6) / 0.70001, 2),
            metadata$filename FROM @s)""",
        {
            "duckdb": f"""SELECT id, sha256(note) AS digest, {CATEGORY.format("note", "sensor")} AS category,
                round(latitude / 0.70001, 2)::DECIMAL(9, 2) AS cell, filename FROM {{files}}"""
        },
        own_columns={"filename": "VARCHAR"},
    ),
    "lookup": Statement(
        "parquet",
        COLUMNS | {"holder": "VARCHAR"},
        setup=(*load_source_table(COLUMNS), f"CREATE TABLE owners AS {OWNERS} numbers(4500)"),
        create="AS SELECT raw.*, holder FROM raw LEFT JOIN owners ON vehicle = plate",
        queries={
            "duckdb": f"""SELECT raw.*, holder FROM {{files}} AS raw
                LEFT JOIN ({OWNERS} range(4500) AS numbers(number)) ON vehicle = plate"""
        },
    ),
    "sorted": Statement(
        "parquet", create="AS SELECT * FROM @s ORDER BY latitude", queries={"duckdb": "FROM {files} ORDER BY latitude"}
    ),
    "deduplicate": Statement(
        "changes", CHANGES, create=f"AS SELECT * FROM @s {LATEST}", queries={"duckdb": f"FROM {{files}} {LATEST}"}
    ),
    "keyed-build": Statement(
        "changes",
        CHANGES,
        setup=load_source_table(CHANGES | {"id": "VARCHAR NOT NULL", "version": "BIGINT NOT NULL"}),
        create="FROM CHANGES raw ON (id) SEQUENCE BY (version)",
        queries={"duckdb": f"FROM {{files}} {LATEST}"},
    ),
}
