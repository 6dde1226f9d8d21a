"""The peers of each load, with their fastest settings. The peers' Python runs this module once for each step:

python -m benchmarks.speed.peer_runs FUNCTION PEER SOURCE WORKSPACE {set-up,checked,unchecked}
"""

import sys
from functools import partial
from pathlib import Path

from benchmarks.speed import polars_readers, schemas, statements
from benchmarks.speed.measurement import Workspace, print_measurement
from benchmarks.speed.peer_engines import (
    CSV_PER_THREAD,
    JSON_PER_THREAD,
    ONE_PARQUET_FILE,
    ChDb,
    DeltaUpdate,
    DuckDb,
    DuckDbFetch,
    DuckDbFrame,
    DuckDbMerge,
    DuckDbProcess,
    Peer,
    Polars,
)
from benchmarks.speed.schemas import Schema

Peers = dict[str, Peer]

CLICKHOUSE_TYPES = {"TIMESTAMP": "DateTime64(6)", "DATE": "Date32", "JSON": "Nullable(String)"}
# Like a VARIANT column, this keeps nested objects whole.
OBJECTS_AS_STRINGS = (
    "input_format_json_read_objects_as_strings = 1",
    "input_format_json_try_infer_named_tuples_from_objects = 0",
)


def clickhouse_columns(schema: Schema) -> str:
    return schemas.column_definitions({name: CLICKHOUSE_TYPES.get(kind, kind) for name, kind in schema.items()})


def read_typed_csv(files: Path, schema: Schema, options: str = "header = true") -> str:
    return f"read_csv('{files}', auto_detect = false, columns = {schema}, {options})"


def typed_page_views(source: Path) -> Peers:
    tab_separated = "header = false, delim = '\t', quote = ''"
    return {
        "DuckDB": DuckDb(f"FROM {read_typed_csv(source / '*', schemas.PAGE_VIEWS, tab_separated)}"),
        "chDB": ChDb(f"file('{source}/*', TSV, '{clickhouse_columns(schemas.PAGE_VIEWS)}')"),
        "Polars": Polars(partial(polars_readers.typed_tsv, source, schemas.PAGE_VIEWS)),
    }


def typed_trips(source: Path) -> Peers:
    columns = clickhouse_columns(schemas.TRIPS | {"riders": "Nullable(Int64)"})
    return {
        "DuckDB": DuckDb(f"FROM {read_typed_csv(source / '*', schemas.TRIPS)}"),
        "chDB": ChDb(f"file('{source}/*', CSVWithNames, '{columns}')"),
        "Polars": Polars(partial(polars_readers.typed_csv, source, schemas.TRIPS)),
    }


def typed_social_events(source: Path) -> Peers:
    columns = clickhouse_columns(schemas.SOCIAL_EVENTS)
    return {
        "DuckDB": DuckDb(f"FROM read_ndjson('{source}/*', columns = {schemas.SOCIAL_EVENTS})"),
        "chDB": ChDb(f"file('{source}/*', JSONEachRow, '{columns}')", OBJECTS_AS_STRINGS),
    }


def whole_documents(source: Path) -> Peers:
    """Both validate the JSON, as Stevedore does."""
    return {
        "DuckDB": DuckDb(f"FROM read_ndjson_objects('{source}/*') AS documents(record)"),
        "chDB": ChDb(f"file('{source}/*', JSONAsString, 'record String') WHERE isValidJSON(record)"),
    }


def inferred_json(source: Path) -> Peers:
    return {
        "DuckDB": DuckDb(f"FROM read_ndjson('{source}/*.gz', maximum_depth = 1)"),
        "chDB": ChDb(f"file('{source}/*.gz', JSONEachRow)", OBJECTS_AS_STRINGS),
    }


def inferred_csv(source: Path) -> Peers:
    return {
        "DuckDB": DuckDb(f"FROM '{source}/*.csv'"),
        "chDB": ChDb(f"file('{source}/*.csv', CSVWithNames)"),
        "Polars": Polars(partial(polars_readers.inferred_csv, source)),
    }


def fully_sampled_csv(source: Path) -> Peers:
    """With its default sample, DuckDB would infer an integer column."""
    return {"DuckDB": DuckDb(f"FROM read_csv('{source}/*', sample_size = -1)")}


def workbook(source: Path) -> Peers:
    return {"Polars": Polars(partial(polars_readers.workbook, source / "orders.xlsx"), ("fastexcel", "pyarrow"))}


def xml(source: Path) -> Peers:
    return {"lxml": Polars(partial(polars_readers.forum_posts, source / "posts.xml"), ("lxml.etree",))}


def zipped_csv(source: Path) -> Peers:
    archive = source / "rentals.zip"
    return {
        "DuckDB": DuckDb("FROM '*.csv'", archive=archive),
        "chDB": ChDb(f"file('{archive} :: *.csv', CSVWithNames)"),
        "Polars": Polars(partial(polars_readers.zipped_csv, archive)),
    }


def tpch_tables(source: Path) -> Peers:
    return {
        "DuckDB": DuckDb({table: f"FROM '{source}/{table}.csv'" for table in schemas.TPCH_TABLES}),
        "chDB": ChDb({table: f"file('{source}/{table}.csv', CSVWithNames)" for table in schemas.TPCH_TABLES}),
        "Polars": Polars(partial(polars_readers.tpch_tables, source)),
    }


def json_files(source: Path) -> Peers:
    return {"DuckDB": DuckDb(f"FROM read_json('{source}/*')"), "chDB": ChDb(f"file('{source}/*', JSONEachRow)")}


def csv_by_name(source: Path) -> Peers:
    return {
        "DuckDB": DuckDb(f"FROM read_csv('{source}/*', union_by_name = true)"),
        "Polars": Polars(partial(polars_readers.csv_by_name, source)),
    }


def partitions(source: Path) -> Peers:
    return {
        "DuckDB": DuckDb(f"FROM read_parquet('{source}/*/*/*', hive_partitioning = true)"),
        "Polars": Polars(partial(polars_readers.partitions, source)),
    }


def parquet_to_parquet(source: Path) -> Peers:
    return {
        "DuckDB": DuckDb(f"FROM '{source}/*.parquet'"),
        "chDB": ChDb(f"file('{source}/*.parquet')"),
        "Polars": Polars(partial(polars_readers.parquet, source)),
    }


def parquet_to_csv(source: Path) -> Peers:
    return {
        "DuckDB": DuckDb(f"FROM '{source}/*.parquet'", CSV_PER_THREAD),
        "chDB": ChDb(f"file('{source}/*.parquet')", ("format_csv_null_representation = ''",), writes_csv=True),
        "Polars": Polars(partial(polars_readers.parquet, source), writes_csv=True),
    }


def sorted_trips(source: Path) -> Peers:
    order = ", ".join(schemas.TRIP_ORDER)
    return {
        "DuckDB": DuckDb(f"FROM '{source}/*.parquet' ORDER BY {order}", ONE_PARQUET_FILE),
        "chDB": ChDb(f"file('{source}/*.parquet') ORDER BY {order}"),
        "Polars": Polars(partial(polars_readers.parquet, source, schemas.TRIP_ORDER)),
    }


def merged_snapshot(source: Path) -> Peers:
    """Writes only the rows that differ from the day before."""
    yesterday, today = (read_typed_csv(source / name, schemas.CUSTOMERS) for name in schemas.SNAPSHOT_FILES[-2:])
    values = [name for name in schemas.CUSTOMERS if name != "id"]
    merge = f"""MERGE INTO t USING (FROM {today}) AS new ON new.id = t.id
        WHEN NOT MATCHED BY SOURCE THEN DELETE
        WHEN NOT MATCHED BY TARGET THEN INSERT
        WHEN MATCHED AND ({" OR ".join(f"new.{name} IS DISTINCT FROM t.{name}" for name in values)})
            THEN UPDATE SET {", ".join(f"{name} = new.{name}" for name in values)}"""
    return {"DuckDB": DuckDbMerge([f"CREATE TABLE t AS FROM {yesterday}"], [merge])}


def read_dms_file(file: Path) -> str:
    return read_typed_csv(file, {"Op": "VARCHAR", "dms_timestamp": "VARCHAR"} | schemas.INVOICES)


def merge_dms_file(file: Path) -> str:
    key = ", ".join(schemas.INVOICE_KEY)
    values = [name for name in schemas.INVOICES if name not in schemas.INVOICE_KEY]
    return f"""MERGE INTO t
        USING (SELECT DISTINCT ON ({key}) * FROM {read_dms_file(file)} ORDER BY dms_timestamp DESC) AS new USING ({key})
        WHEN MATCHED AND new.Op = 'D' THEN DELETE
        WHEN MATCHED THEN UPDATE SET {", ".join(f"{name} = new.{name}" for name in values)}
        WHEN NOT MATCHED AND new.Op != 'D' THEN INSERT VALUES ({", ".join(f"new.{c}" for c in schemas.INVOICES)})"""


def merged_changes(source: Path) -> Peers:
    full_load = read_dms_file(source / schemas.FULL_LOAD_FILE)
    setup = [f"CREATE TABLE t AS SELECT * EXCLUDE (Op, dms_timestamp) FROM {full_load}"]
    setup += [merge_dms_file(source / name) for name in schemas.UNTIMED_CHANGE_FILES]
    return {"DuckDB": DuckDbMerge(setup, [merge_dms_file(source / name) for name in schemas.TIMED_CHANGE_FILES])}


def fetch(source: Path) -> Peers:
    return {"DuckDB": DuckDbFetch(f"FROM '{source}/*.parquet'")}


def parquet_to_json(source: Path) -> Peers:
    return {"DuckDB": DuckDb(f"FROM '{source}/*.parquet'", JSON_PER_THREAD)}


def dashboard(source: Path) -> Peers:
    return {"DuckDB": DuckDbFetch(statements.DASHBOARD.format(sales=f"'{source}/sales.parquet'"))}


def point(source: Path) -> Peers:
    return {"DuckDB": DuckDbFetch(statements.POINT.format(sales=f"'{source}/sales.parquet'"))}


def rollup(source: Path) -> Peers:
    query = statements.ROLLUP.format(sales=f"'{source}/sales.parquet'", buyers=f"'{source}/buyers.parquet'")
    return {"DuckDB": DuckDb(query)}


def update(source: Path) -> Peers:
    return {"delta-rs": DeltaUpdate(source / "sales.parquet", {"channel": "'partner'"}, "channel = 'reseller'")}


def frame(source: Path) -> Peers:
    return {"DuckDB": DuckDbFrame(source / "sales.parquet")}


def preview(source: Path) -> Peers:
    return {"DuckDB": DuckDbProcess(statements.PREVIEW.format(source=source), writes_result=False)}


def cold_load(source: Path) -> Peers:
    return {"DuckDB": DuckDbProcess(f"FROM '{source}/trips.csv'", writes_result=True)}


def cold_query(source: Path) -> Peers:
    return {"DuckDB": DuckDbProcess("SELECT 1", writes_result=False)}


def main() -> None:
    function, name, source, root, step = sys.argv[1:]
    workspace = Workspace(Path(source), Path(root))
    peer: Peer = globals()[function](workspace.source)[name]
    if step == "set-up":
        peer.set_up(workspace)
    else:
        print_measurement(peer.measure(workspace, is_checked=step == "checked"))


if __name__ == "__main__":
    main()
