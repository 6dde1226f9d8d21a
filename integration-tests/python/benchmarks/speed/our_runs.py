"""The statements and commands with which Stevedore runs each load. The table is `t`."""

from functools import partial
from pathlib import Path

from benchmarks.speed import schemas, statements
from benchmarks.speed.init_scripts import FeedScripts, read_feed_scripts
from benchmarks.speed.our_engine import FrameLoad, OnServer, Session
from benchmarks.speed.schemas import Schema


def copy_files(session: Session, file_format: str) -> None:
    session.sql(f"COPY INTO t FROM 'fs://{session.workspace.source}/' FILE_FORMAT = ({file_format})")


def copy_into_declared_table(schema: Schema, file_format: str) -> OnServer:
    create = f"CREATE TABLE t ({schemas.column_definitions(schema)})"
    return OnServer(partial(copy_files, file_format=file_format), setup=partial(Session.sql, statement=create))


def create_evolving_table(session: Session) -> None:
    columns = "id BIGINT, placed DATE, buyer BIGINT, channel VARCHAR, price DECIMAL(12, 2), item VARCHAR"
    session.sql(f"CREATE TABLE t ({columns}) ENABLE_SCHEMA_EVOLUTION = TRUE")


def load_files(session: Session) -> None:
    session.command("load", session.workspace.source, "--into", "t")


def load_tpch_tables(session: Session) -> None:
    session.command("load", session.workspace.source, "--tables", "{table}.csv", "--into", "tpch.{table}")


def export_tpch_tables(session: Session) -> None:
    for table in schemas.TPCH_TABLES:
        session.export(f"SELECT * FROM tpch.{table}", table)


def export_columns(session: Session, schema: Schema) -> None:
    """Omits the columns that `init` adds to order the rows."""
    session.export(f"SELECT {', '.join(schema)} FROM t")


def feed_scripts(session: Session) -> FeedScripts:
    return read_feed_scripts(session.workspace.state / "feeds")


def create_feed(session: Session, source: Path, *options: str) -> None:
    session.command("init", f"{source}/", "--into", "t", "--output", session.workspace.state / "feeds", *options)
    session.command("sql", "-e", feed_scripts(session).definitions)


def create_append_feed(session: Session) -> None:
    create_feed(session, session.workspace.source, "--kind", "append")


def create_feed_of_whole_objects(session: Session) -> None:
    """The peers do not flatten nested objects either."""
    create_feed(session, session.workspace.source, "--kind", "append", "--format-options", "FLATTEN_OBJECTS = FALSE")


def run_pipe_copy(session: Session) -> None:
    session.sql(feed_scripts(session).copy)


def deliver(session: Session, name: str) -> None:
    (session.workspace.landing / name).hardlink_to(session.workspace.source / name)


def update_keyed_table(session: Session) -> None:
    """Does what the pipe, the automatic refresh and the tasks would do in the background."""
    scripts = feed_scripts(session)
    session.sql(scripts.copy)
    session.sql("ALTER TABLE t REFRESH")
    for body in scripts.task_bodies:
        session.sql(f"EXECUTE IMMEDIATE $$ {body} $$")


def apply_files(session: Session, names: list[str]) -> None:
    for name in names:
        deliver(session, name)
        update_keyed_table(session)


def create_snapshot_feed(session: Session) -> None:
    deliver(session, schemas.SNAPSHOT_FILES[0])
    create_feed(session, session.workspace.landing, "--kind", "snapshots", "--key", "id", "--file-order", "YYYY-MM-DD")
    if not feed_scripts(session).task_bodies:
        raise RuntimeError("`stevedore init` wrote no task that checks the key, so its time cannot be included")
    apply_files(session, schemas.SNAPSHOT_FILES[1:-1])


def create_change_feed(session: Session) -> None:
    deliver(session, schemas.FULL_LOAD_FILE)
    create_feed(session, session.workspace.landing, "--kind", "changes", "--key", ",".join(schemas.INVOICE_KEY))
    update_keyed_table(session)
    apply_files(session, schemas.UNTIMED_CHANGE_FILES)


def load_unclustered_trips(session: Session) -> None:
    load_files(session)
    session.sql(f"ALTER TABLE t CLUSTER BY ({', '.join(schemas.TRIP_ORDER)})")


def unload(session: Session, file_format: str) -> None:
    session.sql(f"COPY INTO 'fs://{session.workspace.create_table_output()}/' FROM t FILE_FORMAT = ({file_format})")


def load_sales_and_buyers(session: Session) -> None:
    for table in ["sales", "buyers"]:
        session.command("load", session.workspace.source / f"{table}.parquet", "--into", table)


def query_sales(query: str) -> OnServer:
    """As on a server that has been running, another query comes first."""
    return OnServer(
        partial(Session.sql, statement=query.format(sales="t")),
        setup=load_files,
        warm_up=partial(Session.sql, statement="SELECT count(*) FROM t"),
        export=Session.export_last_result,
    )


COPY_PAGE_VIEWS = copy_into_declared_table(
    schemas.PAGE_VIEWS, "TYPE = TSV PARSE_HEADER = FALSE EMPTY_FIELD_AS = STRING"
)
COPY_DOCUMENTS = copy_into_declared_table({"record": "VARIANT"}, "TYPE = NDJSON")
COPY_TRIPS = copy_into_declared_table(schemas.TRIPS, "TYPE = CSV PARSE_HEADER = TRUE")
COPY_DRIFTING = OnServer(partial(copy_files, file_format="TYPE = CSV PARSE_HEADER = TRUE"), setup=create_evolving_table)
LOAD = OnServer(load_files)
LOAD_TPCH = OnServer(load_tpch_tables, export=export_tpch_tables)
APPEND_FEED = OnServer(run_pipe_copy, setup=create_append_feed)
JSON_FEED = OnServer(run_pipe_copy, setup=create_feed_of_whole_objects)
SNAPSHOT_FEED = OnServer(
    partial(apply_files, names=schemas.SNAPSHOT_FILES[-1:]),
    setup=create_snapshot_feed,
    export=partial(export_columns, schema=schemas.CUSTOMERS),
)
CHANGE_FEED = OnServer(
    partial(apply_files, names=schemas.TIMED_CHANGE_FILES),
    setup=create_change_feed,
    export=partial(export_columns, schema=schemas.INVOICES),
)
OPTIMIZE = OnServer(partial(Session.sql, statement="OPTIMIZE TABLE t COMPACT"), setup=load_unclustered_trips)
UNLOAD_CSV = OnServer(partial(unload, file_format="TYPE = CSV OUTPUT_HEADER = TRUE"), setup=load_files, export=None)
UNLOAD_PARQUET = OnServer(partial(unload, file_format="TYPE = PARQUET"), setup=load_files, export=None)
FETCH = OnServer(partial(Session.sql, statement="SELECT * FROM t"), setup=load_files, export=Session.export_last_result)
UNLOAD_JSON = OnServer(partial(unload, file_format="TYPE = NDJSON"), setup=load_files, export=None)
DASHBOARD = query_sales(statements.DASHBOARD)
POINT = query_sales(statements.POINT)
ROLLUP = OnServer(
    partial(Session.sql, statement="CREATE TABLE t AS " + statements.ROLLUP.format(sales="sales", buyers="buyers")),
    setup=load_sales_and_buyers,
)
UPDATE = OnServer(
    partial(Session.sql, statement="UPDATE t SET channel = 'partner' WHERE channel = 'reseller'"), setup=load_files
)
FRAME = FrameLoad("sales.parquet")
