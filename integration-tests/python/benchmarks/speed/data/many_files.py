"""Directories of small files, whose fixed cost outweighs that of their rows."""

from benchmarks.speed.data.synthetic import Target
from benchmarks.speed.peer_engines import ONE_PARQUET_FILE

DAYS_BETWEEN_NEW_COLUMNS = 60


def select_orders(count: int, first: int = 0) -> str:
    return f"""SELECT n AS id,
        DATE '2025-01-01' + below(365, n, 'day')::INTEGER AS placed,
        log_uniform(1000000, n, 'buyer') AS buyer,
        mostly_first(['app', 'outlet', 'call', 'reseller'], n, 'channel') AS channel,
        (below(50000, n, 'price') / 100)::DECIMAL(12, 2) AS price,
        'item ' || log_uniform(50000, n, 'item') AS item
        FROM range({first}, {first + count}) AS numbers(n)"""


def order_documents(target: Target) -> None:
    """One order in each file. Many have the same size, so a load must compare their content."""
    documents = target.db.sql(f"SELECT id, to_json(orders) FROM ({select_orders(target.scaled(10_000))}) AS orders")
    for number, document in documents.fetchall():
        (target.directory / f"{number:06}.json").write_text(document)


def drifting_orders(target: Target) -> None:
    rows = target.scaled(5_000)
    for day in range(300):
        added = [f"log_uniform(5000, id, {n}) AS added_{n}" for n in range(day // DAYS_BETWEEN_NEW_COLUMNS)]
        target.write(f"day-{day:03}.csv", f"SELECT {', '.join(['*', *added])} FROM ({select_orders(rows, day * rows)})")


def partitioned_orders(target: Target) -> None:
    query = f"SELECT *, id % 3 AS shard FROM ({select_orders(target.scaled(3_000_000))})"
    target.write("", query, f"{ONE_PARQUET_FILE}, PARTITION_BY (placed, shard)")
