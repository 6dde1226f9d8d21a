"""Files that arrive over time: daily snapshots, and a database's changes."""

from benchmarks.speed.data.synthetic import Target
from benchmarks.speed.schemas import CHANGE_FILES, FULL_LOAD_FILE, SNAPSHOT_FILES


def customer_snapshots(target: Target) -> None:
    """Of 1,000 rows, a day changes eight, removes one and adds one."""
    rows = target.scaled(3_000_000)
    for day, name in enumerate(SNAPSHOT_FILES):
        query = f"""SELECT n AS id,
            format('c{{:07x}}@ex.net', below(1 << 28, n, 'address')) AS address,
            mostly_first(['base', 'plus', 'max'], n, 'tier') AS tier,
            (log_uniform(100000, n, 'credit') + if(below(1000, n, 'changed') < 8 * {day}, 100, 0)) / 100 AS credit,
            DATE '2017-01-01' + (3000 * n // {rows})::INTEGER AS since
            FROM range({rows + rows // 1000 * day}) AS numbers(n) WHERE below(1000, n, 'removed') >= {day}"""
        target.write(name, query)


def select_dms_rows(changes: str) -> str:
    """`changes` has the operation, the number of the key, and the milliseconds since the full load."""
    return f"""SELECT operation AS Op,
        strftime(TIMESTAMP '2026-07-14' + to_milliseconds(elapsed), '%Y-%m-%d %H:%M:%S.%f') AS dms_timestamp,
        'client-' || log_uniform(500, number, 'company') AS company,
        md5('invoice' || number)::UUID AS invoice,
        mostly_first(['sent', 'paid', 'late', 'lost'], number + elapsed, 'state') AS state,
        log_uniform(100000, number + elapsed, 'total') / 100 AS total,
        'agreement ' || log_uniform(10000000, number + elapsed, 'memo') AS memo
        FROM ({changes})"""


def invoice_changes(target: Target) -> None:
    """A full load, and then changes to random keys: 80% updates, 15% inserts and 5% deletes."""
    rows = target.scaled(1_500_000)
    full_load = f"SELECT 'I' AS operation, range AS number, 0 AS elapsed FROM range({rows})"
    target.write(FULL_LOAD_FILE, select_dms_rows(full_load))
    batch_rows = target.scaled(10_000)
    for batch, name in enumerate(CHANGE_FILES):
        changes = f"""SELECT any_of({["U"] * 16 + ["I"] * 3 + ["D"]}, n, 'operation') AS operation,
            if(operation = 'I', {rows} + n, below({rows}, n, 'key')) AS number, n + 1 AS elapsed
            FROM range({batch * batch_rows}, {(batch + 1) * batch_rows}) AS numbers(n)"""
        target.write(name, select_dms_rows(changes))
