"""How Polars reads each kind of source."""

from __future__ import annotations

import zipfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING

from benchmarks.speed.schemas import FORUM_POSTS, TPCH_TABLES, Schema

if TYPE_CHECKING:
    from polars import DataType, LazyFrame


def convert_schema(schema: Schema) -> dict[str, DataType]:
    import polars as pl

    numbers = {"SMALLINT": pl.Int16(), "INTEGER": pl.Int32(), "BIGINT": pl.Int64(), "DOUBLE": pl.Float64()}
    types = {**numbers, "DATE": pl.Date(), "TIMESTAMP": pl.Datetime("us"), "VARCHAR": pl.String()}
    return {name: types[kind] for name, kind in schema.items()}


def typed_csv(source: Path, schema: Schema) -> LazyFrame:
    import polars as pl

    return pl.scan_csv(source / "*.csv", schema=convert_schema(schema))


def typed_tsv(source: Path, schema: Schema) -> LazyFrame:
    import polars as pl

    return pl.scan_csv(source / "*", separator="\t", has_header=False, quote_char=None, schema=convert_schema(schema))


def inferred_csv(source: Path) -> LazyFrame:
    import polars as pl

    return pl.scan_csv(source / "*.csv", infer_schema_length=1_000, try_parse_dates=True)


def csv_by_name(source: Path) -> LazyFrame:
    import polars as pl

    return pl.concat([pl.scan_csv(file, try_parse_dates=True) for file in sorted(source.iterdir())], how="diagonal")


def partitions(source: Path) -> LazyFrame:
    import polars as pl

    return pl.scan_parquet(f"{source}/", hive_partitioning=True)


def tpch_tables(source: Path) -> dict[str, LazyFrame]:
    import polars as pl

    return {table: pl.scan_csv(source / f"{table}.csv", try_parse_dates=True) for table in TPCH_TABLES}


def parquet(source: Path, order: tuple[str, ...] = ()) -> LazyFrame:
    import polars as pl

    frame = pl.scan_parquet(source / "*.parquet")
    return frame.sort(order) if order else frame


def workbook(file: Path) -> LazyFrame:
    import polars as pl

    return pl.read_excel(file).lazy()


def zipped_csv(file: Path) -> LazyFrame:
    """Decompresses the members in parallel, into memory."""
    import polars as pl

    with zipfile.ZipFile(file) as archive, ThreadPoolExecutor() as threads:
        members = list(threads.map(archive.read, archive.infolist()))
    return pl.scan_csv(members, try_parse_dates=True)


def forum_posts(file: Path) -> LazyFrame:
    """lxml parses, and Polars converts the strings."""
    import lxml.etree
    import polars as pl

    posts = []
    for _, post in lxml.etree.iterparse(str(file), tag="row"):
        posts.append(tuple(map(post.get, FORUM_POSTS)))
        post.clear()
    strings = pl.LazyFrame(posts, dict.fromkeys(FORUM_POSTS, pl.String), orient="row")
    dated = strings.with_columns(pl.col("CreationDate").str.to_datetime(time_unit="us"))
    return dated.cast(pl.Schema(convert_schema(FORUM_POSTS)))
