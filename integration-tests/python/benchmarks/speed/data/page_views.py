"""Web analytics in 105 columns, modelled on ClickBench. Most values are zero, empty or the same for a visit."""

import pyarrow as pa
import pyarrow.csv
import pyarrow.parquet

from benchmarks.speed.data.synthetic import Target
from benchmarks.speed.schemas import PAGE_VIEWS

VIEWS_PER_VISIT = 5
LINKED_PAGES = ["page", "referrer", "landing", "search"]
NAMED_VALUES = {
    "visitor_id": "signed_bits(visit, 'visitor')",
    "device_id": "signed_bits(visit, 'device')",
    "page_hash": "signed_bits(page.n, 'url')",
    "referrer_hash": "signed_bits(referrer.n, 'url')",
    "order_value": "0",
    "server_time": "arrival",
    "browser_time": "arrival + to_seconds(below(18000, visit, 'clock') - 9000)",
    "visitor_time": "arrival + to_seconds(log_uniform(40000, visit, 'zone'))",
    "view_date": "arrival",
    "page_title": "page.title",
    "page_url": "page.url",
    "referrer_url": "if(chance(0.8, hit, 'referred'), referrer.url, '')",
    "landing_url": "if(chance(0.3, hit, 'landed'), landing.url, '')",
    "search_terms": "if(chance(0.1, hit, 'searched'), search.title, '')",
}
# For each family of numbered columns: how many columns have each expression. `{0}` is the column's name.
LABEL = "to_base(below(50000, log_uniform(40, visit, '{0}'), '{0}'), 36)"
NUMBERED_VALUES = {
    "label": [(7, LABEL), (8, f"if(chance(0.03, hit, '{{0}}'), {LABEL}, '')"), (8, "''")],
    "counter": [
        (4, "signed_bits(visit, '{0}') >> 32"),
        (1, "below(1e9, hit, '{0}')"),
        (14, "if(chance(0.3, hit, '{0} is set'), log_uniform(9000, hit, '{0}'), 0)"),
    ],
    "setting": [
        (12, "log_uniform(2000, visit, '{0}') - 1"),
        (14, "log_uniform(9, visit, '{0}') - 1"),
        (14, "chance(0.05, hit, '{0}')"),
        (8, "0"),
    ],
}


def create_pages(target: Target, count: int) -> None:
    target.create_texts("texts", count, host=(1, 1), folders=(2, 6), terms=(1, 7), heading=(4, 19))
    target.db.execute("""CREATE OR REPLACE TABLE pages AS SELECT n,
        format('http://{}.example/{}?page={}&s={}',
            host, replace(folders, ' ', '/'), below(1e8, n, 'page'), replace(terms, ' ', '%20')) AS url,
        translate(heading, 'aeioubdfghklmnprstvz', 'аеиоубдфгхклмнпрствз') AS title
        FROM texts""")


def build_views(target: Target, files: int) -> list[pa.Table]:
    """The tables differ only in their first column."""
    rows = target.scaled(160_000)
    pages = rows // 3
    create_pages(target, pages)
    values = NAMED_VALUES | {"view_id": "signed_bits(hit, $file)"}
    for family, groups in NUMBERED_VALUES.items():
        templates = [template for count, template in groups for _ in range(count)]
        for number, template in enumerate(templates):
            values[f"{family}_{number}"] = template.format(f"{family}_{number}")
    # Whole seconds, so that the text has no fraction.
    types = {name: kind.replace("TIMESTAMP", "TIMESTAMP_S") for name, kind in PAGE_VIEWS.items()}
    columns = ", ".join(f"({values[name]})::{kind} AS {name}" for name, kind in types.items())
    joins = " ".join(f"JOIN pages {role} ON {role}.n = log_uniform({pages}, hit, '{role}')" for role in LINKED_PAGES)
    query = f"""SELECT {columns} FROM (
        SELECT hit, hit // {VIEWS_PER_VISIT} AS visit,
            TIMESTAMP '2025-07-01' + to_seconds(below(3 * 86400, visit, 'arrival') + hit % 900) AS arrival
        FROM range({rows}) AS hits(hit)) {joins} ORDER BY hit"""
    return [pa.table(target.db.sql(query, params={"file": file})) for file in range(files)]


def page_views_tsv(target: Target) -> None:
    [table] = build_views(target, files=1)
    options = pyarrow.csv.WriteOptions(delimiter="\t", include_header=False, quoting_style="none")
    pyarrow.csv.write_csv(table, target.directory / "views.tsv", options)


def page_views_parquet(target: Target) -> None:
    for part, table in enumerate(build_views(target, files=2)):
        pyarrow.parquet.write_table(table, target.directory / f"views-{part}.parquet", compression="snappy")
