"""Flat tables in CSV, Parquet, ZIP and Excel files."""

import sys
import zipfile
from pathlib import Path

from benchmarks.speed.data.synthetic import Target
from benchmarks.speed.measurement import run_command
from benchmarks.speed.peer_engines import ONE_PARQUET_FILE
from benchmarks.speed.schemas import TRIPS


def select_trips(count: int, first: int = 0) -> str:
    typed_columns = ", ".join(f"{name}::{kind} AS {name}" for name, kind in TRIPS.items())
    return f"""SELECT {typed_columns} FROM (SELECT
        if(chance(0.3, n, 'operator'), 1, 2) AS operator_id,
        TIMESTAMP '2025-03-01' + to_seconds(n + below(3600, n, 'start')) AS started,
        started + to_seconds(60 + log_uniform(3000, n, 'length')) AS ended,
        CASE WHEN chance(0.96, n, 'counted') THEN log_uniform(5, n, 'riders') END AS riders,
        round(0.3 * exp(4.1 * fraction(n, 'length') * fraction(n, 'speed')), 2) AS miles,
        (below(120000, n, 'longitude') - 74020000) / 1e6 AS longitude,
        (below(100000, n, 'latitude') + 40700000) / 1e6 AS latitude,
        if(chance(0.95, n, 'tariff'), 1, 2) AS tariff,
        if(chance(0.89, n, 'upload'), 'ok', 'late') AS upload,
        log_uniform(265, n, 'from') AS start_zone,
        log_uniform(265, n, 'to') AS end_zone,
        log_uniform(3, n, 'payment') AS paid_by,
        (30 + 7 * round(4 * miles)) / 10 AS fare,
        mostly_first([0, 1, 2.5, 3.5], n, 'night') AS night_fee,
        0.5 AS city_tax,
        if(paid_by = 1, round(fare * mostly_first([20, 25, 15, 30], n, 'tip')) / 100, 0) AS tip,
        if(chance(0.93, n, 'tolls'), 0, 6.55) AS tolls,
        if(chance(0.1, n, 'congestion'), 0, 2.5) AS congestion_fee,
        round(fare + night_fee + city_tax + tip + tolls + congestion_fee, 2) AS charged
        FROM range({first}, {first + count}) AS numbers(n))"""


def trips_csv(target: Target) -> None:
    target.write("trips.csv", select_trips(target.scaled(1_000_000)))


def hundred_trips(target: Target) -> None:
    target.write("trips.csv", select_trips(100))


def trips_with_late_fraction(target: Target) -> None:
    """The first column has integers, except in the middle row, which no sample of the file's ends includes."""
    half = target.scaled(250_000)
    odd_row = f"SELECT * REPLACE ('1.5' AS operator_id) FROM ({select_trips(1, half)})"
    target.write("trips.csv", f"{select_trips(half)} UNION ALL {odd_row} UNION ALL {select_trips(half - 1, half + 1)}")


def trips_parquet(target: Target) -> None:
    rows = target.scaled(750_000)
    for part in range(2):
        target.write(f"trips-{part}.parquet", select_trips(rows, part * rows), ONE_PARQUET_FILE)


def select_sales(count: int) -> str:
    return f"""SELECT n AS id,
        TIMESTAMP '2025-01-01' + to_seconds(n) AS sold,
        log_uniform(1000000, n, 'buyer') AS buyer,
        below(50000, n, 'price') / 100 AS price,
        mostly_first(['app', 'outlet', 'call', 'reseller'], n, 'channel') AS channel,
        'basket' || log_uniform(1000000, n, 'basket') AS basket
        FROM range({count}) AS numbers(n)"""


def sales(target: Target) -> None:
    target.write("sales.parquet", select_sales(target.scaled(5_000_000)), ONE_PARQUET_FILE)


def sales_csv(target: Target) -> None:
    target.write("sales.csv", select_sales(target.scaled(2_000_000)))


def sales_and_buyers(target: Target) -> None:
    sales(target)
    query = f"SELECT n AS buyer, 'tier ' || n % 40 AS tier FROM range({target.scaled(1_000_000)}) AS numbers(n)"
    target.write("buyers.parquet", query, ONE_PARQUET_FILE)


def reviews(target: Target) -> None:
    """Long quoted fields with line breaks, commas, quotes and accents."""
    target.create_texts("texts", target.scaled(190_000), summary=(1, 7), opening=(3, 40), quoted=(2, 30), more=(5, 260))
    query = """SELECT 'R' || to_base(below(1e15, n, 'id'), 16, 13) AS review,
        'P' || to_base(below(6e10, log_uniform(90000, n, 'product'), 'code'), 16, 9) AS product,
        1 + below(5, n, 'rating') AS rating,
        if(chance(0.55, n, 'unread'), 0, log_uniform(50, n, 'votes')) AS votes,
        chance(0.5, n, 'purchased') AS purchased,
        DATE '2021-06-01' + below(1500, n, 'day')::INTEGER AS posted,
        summary,
        concat(
            opening, any_of([', ', '. ', ', naïve '], n, 'joint'),
            if(chance(0.5, n, 'quotes'), '"' || quoted || '".', quoted || '!'),
            CASE WHEN chance(0.5, n, 'long') THEN e'\\n\\n' || replace(more, 'la ', e'la.\\n\\n') END
        ) AS content
        FROM texts"""
    target.write("reviews.csv", query, r"FORMAT csv, NEW_LINE '\r\n'")


def select_dock(end: str) -> str:
    dock = f"log_uniform(2000, n, '{end}')"
    return f"""
        format('Quay {{}} & Boulevard {{}}', {dock} // 11, {dock} % 11) AS {end}_dock,
        'D' || {dock} AS {end}_code,
        (4060000000 + below(25000000, {dock}, 'north')) / 1e8 AS {end}_latitude,
        (below(11000000, {dock}, 'east') - 7400000000) / 1e8 AS {end}_longitude"""


def zipped_rentals(target: Target) -> None:
    rows = target.scaled(200_000)
    with zipfile.ZipFile(target.directory / "rentals.zip", "w", zipfile.ZIP_DEFLATED, compresslevel=4) as archive:
        for part in range(3):
            query = f"""SELECT 'B' || hex(bits(n, 'id')) AS rental,
                mostly_first(['battery_cycle', 'pedal_cycle'], n, 'model') AS model,
                TIMESTAMP '2025-09-01' + to_milliseconds(below(2500000000, n, 'start')) AS unlocked,
                unlocked + to_milliseconds(log_uniform(3000000, n, 'length')) AS locked,
                {select_dock("origin")}, {select_dock("return")},
                mostly_first(['annual', 'single'], n, 'ticket') AS ticket
                FROM range({part * rows}, {(part + 1) * rows}) AS numbers(n)"""
            member = target.write(f"rentals-{part}.csv", query)
            archive.write(member, member.name)
            member.unlink()


def order_workbook(target: Target) -> None:
    target.create_texts("articles", 4_000, name=(4, 4))
    query = f"""SELECT 700000 + line // 20 AS order_number,
        'A' || n AS article,
        upper(name) AS article_name,
        (30 + below(3970, n, 'price')) / 100 AS price,
        log_uniform(48, line, 'pieces') AS pieces,
        TIMESTAMP '2025-01-06 09:00' + to_minutes(line // 20 * 7) AS ordered,
        10000 + below(4000, line // 20, 'buyer') AS buyer,
        mostly_first(['The Netherlands', 'Belgium', 'Italy', 'Sweden'], line // 20, 'market') AS market
        FROM range({target.scaled(200_000)}) AS lines(line) JOIN articles ON n = below(4000, line, 'article')
        ORDER BY line"""
    rows = target.write("orders.parquet", query, ONE_PARQUET_FILE)
    run_command([target.peers_python, Path(__file__).with_name("workbook.py"), rows, rows.with_suffix(".xlsx")])
    rows.unlink()


def tpch(target: Target) -> None:
    program = Path(sys.executable).with_name("tpchgen-cli")
    run_command([program, "csv", "--scale-factor", f"{0.1 * target.scale:f}", "--output-dir", target.directory])
