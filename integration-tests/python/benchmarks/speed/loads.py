"""The loads, and the steps around them, in the order of the report."""

from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from benchmarks.speed import our_runs, peer_runs, schemas, statements
from benchmarks.speed.data import Dataset, documents, feeds, many_files, page_views, tables
from benchmarks.speed.our_engine import ColdStart, FrameLoad, OnServer


class Load(NamedTuple):
    description: str
    dataset: Dataset
    ours: OnServer | FrameLoad | ColdStart
    peers: Callable[[Path], peer_runs.Peers]
    # DuckDB's expressions for the values on which the engines must agree. None if the load produces no table.
    compared: str | None = "*"
    # The files that the timed step reads. None means the whole dataset.
    timed_files: list[str] | None = None


def json_values(column: str, *paths: str) -> str:
    """A VARIANT's keys are sorted, so documents are compared by their length and some of their values."""
    text = f"""nullif("{column}"::VARCHAR, '')"""
    values = [f"strlen({text}) AS {column}_length"]
    values += [f"""json_extract_string({text}, '$.{path}') AS "{column}.{path}" """ for path in paths]
    return ", ".join(values)


DOCUMENT_VALUES = json_values("record", "did", "time_us", "commit.rkey", "commit.record.text")
SOCIAL_VALUES = f"did, time_us, kind, {json_values('commit', 'rkey', 'record.text')}, {json_values('identity', 'seq')}"
# With `maximum_depth = 1`, DuckDB keeps even strings as JSON, in quotes.
REPOSITORY_VALUES = f"""replace(COLUMNS('^(id|type)$')::VARCHAR, '"', ''),
    replace(created_at::VARCHAR, '"', '')::TIMESTAMPTZ AS created_at, {json_values("actor", "login")},
    {json_values("repo", "name")}, {json_values("org", "id")}, {json_values("payload", "head", "issue.body")}"""

LOADS = {
    "copy-tsv": Load(
        "COPY of TSV with 105 columns",
        page_views.page_views_tsv,
        our_runs.COPY_PAGE_VIEWS,
        peer_runs.typed_page_views,
    ),
    "copy-variant": Load(
        "COPY of NDJSON into one VARIANT column",
        documents.social_events,
        our_runs.COPY_DOCUMENTS,
        peer_runs.whole_documents,
        DOCUMENT_VALUES,
    ),
    "load-parquet": Load(
        "`load` of Parquet with 105 columns", page_views.page_views_parquet, our_runs.LOAD, peer_runs.parquet_to_parquet
    ),
    "load-csv": Load("`load` of CSV with taxi trips", tables.trips_csv, our_runs.LOAD, peer_runs.inferred_csv),
    "load-late-type": Load(
        "`load` of CSV with one fraction among integers",
        tables.trips_with_late_fraction,
        our_runs.LOAD,
        peer_runs.fully_sampled_csv,
    ),
    "load-json": Load(
        "`load` of nested NDJSON in gzip files",
        documents.repository_events,
        our_runs.LOAD,
        peer_runs.inferred_json,
        REPOSITORY_VALUES,
    ),
    "load-text": Load("`load` of CSV with multi-line text", tables.reviews, our_runs.LOAD, peer_runs.inferred_csv),
    "load-excel": Load("`load` of an Excel workbook", tables.order_workbook, our_runs.LOAD, peer_runs.workbook),
    "load-xml": Load("`load` of XML", documents.forum_posts, our_runs.LOAD, peer_runs.xml),
    "load-zip": Load(
        "`load` of CSV files in a ZIP archive", tables.zipped_rentals, our_runs.LOAD, peer_runs.zipped_csv
    ),
    "load-tables": Load("`load` of TPC-H's eight tables", tables.tpch, our_runs.LOAD_TPCH, peer_runs.tpch_tables),
    "small-json": Load("`load` of 10,000 JSON files", many_files.order_documents, our_runs.LOAD, peer_runs.json_files),
    "small-drifting": Load(
        "COPY of 300 CSV files that gain columns",
        many_files.drifting_orders,
        our_runs.COPY_DRIFTING,
        peer_runs.csv_by_name,
    ),
    "small-partitions": Load(
        "`load` of 1,095 Parquet partitions", many_files.partitioned_orders, our_runs.LOAD, peer_runs.partitions
    ),
    "feed-csv": Load("`init` feed that appends CSV", tables.trips_csv, our_runs.APPEND_FEED, peer_runs.typed_trips),
    "feed-json": Load(
        "`init` feed that appends NDJSON, not flattened",
        documents.social_events,
        our_runs.JSON_FEED,
        peer_runs.typed_social_events,
        SOCIAL_VALUES,
    ),
    "feed-snapshot": Load(
        "`init` feed: a daily snapshot, with its key check",
        feeds.customer_snapshots,
        our_runs.SNAPSHOT_FEED,
        peer_runs.merged_snapshot,
        timed_files=schemas.SNAPSHOT_FILES[-1:],
    ),
    "feed-changes": Load(
        "`init` feed: four batches of DMS changes",
        feeds.invoice_changes,
        our_runs.CHANGE_FEED,
        peer_runs.merged_changes,
        timed_files=schemas.TIMED_CHANGE_FILES,
    ),
    "frame": Load("`load` of a pandas frame", tables.sales, our_runs.FRAME, peer_runs.frame, timed_files=[]),
    "cold-load": Load("cold start and `load` of 100 rows", tables.hundred_trips, ColdStart(None), peer_runs.cold_load),
}

STEPS = {
    "dashboard": Load("an aggregate with count(DISTINCT)", tables.sales, our_runs.DASHBOARD, peer_runs.dashboard),
    "rollup": Load("CREATE TABLE AS with a join", tables.sales_and_buyers, our_runs.ROLLUP, peer_runs.rollup),
    "point": Load("a query of one row", tables.sales, our_runs.POINT, peer_runs.point),
    "fetch": Load("fetch of a table over Flight SQL", tables.sales, our_runs.FETCH, peer_runs.fetch),
    "update": Load("UPDATE in every file", tables.sales, our_runs.UPDATE, peer_runs.update),
    "cluster": Load("OPTIMIZE with CLUSTER BY", tables.trips_parquet, our_runs.OPTIMIZE, peer_runs.sorted_trips),
    "unload-csv": Load("unload to CSV", tables.trips_parquet, our_runs.UNLOAD_CSV, peer_runs.parquet_to_csv),
    "unload-json": Load("unload to NDJSON", tables.trips_parquet, our_runs.UNLOAD_JSON, peer_runs.parquet_to_json),
    "unload-parquet": Load(
        "unload to Parquet", tables.trips_parquet, our_runs.UNLOAD_PARQUET, peer_runs.parquet_to_parquet
    ),
    "preview": Load(
        "cold start and `FROM 'sales.csv' LIMIT 5`",
        tables.sales_csv,
        ColdStart(statements.PREVIEW),
        peer_runs.preview,
        compared=None,
    ),
    "cold-query": Load(
        "cold start and `SELECT 1`",
        tables.hundred_trips,
        ColdStart("SELECT 1"),
        peer_runs.cold_query,
        compared=None,
        timed_files=[],
    ),
}
