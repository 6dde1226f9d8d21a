"""Loads generated files for a while, and writes the manual's screenshots of the web console.

    export STEVEDORE_BIN=target/debug/stevedore STEVEDORE_CHROMIUM=$(which chromium)
    integration-tests/python/run module support.console_screenshots DIRECTORY

The plots show the last hour. Another run on the same directory adds to them.
"""

import argparse
import math
import random
import time
from pathlib import Path

from stevedore_server import Server
from support.console_browser import Tab, chromium
from support.console_fixture import Api

IMAGES = Path(__file__).parents[3] / "docs/images"
HEADER = "id,country,amount,placed_on\n"
BAD_ROWS = "90417,DE,n/a,2026-03-02\n90418,FR,18.40,2026-02-30\n"
SECONDS_BETWEEN_FILES = 20
DOWNSTREAM = """
CREATE TABLE IF NOT EXISTS latest_orders FROM CHANGES orders ON (id);
CREATE VIEW IF NOT EXISTS large_orders AS SELECT * FROM latest_orders WHERE amount > 400;
CREATE STREAM IF NOT EXISTS new_payments ON TABLE payments;
CREATE TABLE IF NOT EXISTS revenue (country VARCHAR, amount DECIMAL(18, 2));
CREATE TASK IF NOT EXISTS add_revenue SCHEDULE = 1 MINUTE AS
    INSERT INTO revenue SELECT country, sum(amount) FROM new_payments GROUP BY country;
ALTER TASK add_revenue RESUME
"""


def rows(count: int) -> str:
    countries = random.choices(["BR", "DE", "FR", "JP", "US"], k=count)
    return "".join(f"{n},{country},{random.uniform(1, 500):.2f},2026-03-02\n" for n, country in enumerate(countries))


def upload(api: Api, table: str, text: str) -> None:
    path = time.strftime(f"{table}/%Y-%m-%d-%H%M%S.csv")
    api.put("stages/landing/files", (HEADER + text).encode(), path=path)


def create_objects(api: Api) -> None:
    statements = ["CREATE STAGE IF NOT EXISTS landing FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE)"]
    for table in ("orders", "payments", "refunds", "invoices"):
        columns = "id BIGINT NOT NULL, country VARCHAR, amount DECIMAL(10, 2), placed_on DATE"
        statements.append(f"CREATE TABLE IF NOT EXISTS {table} ({columns})")
    for table in ("orders", "payments"):
        copy = f"COPY INTO {table} FROM @landing/{table}/"
        statements.append(f"CREATE PIPE IF NOT EXISTS {table}_pipe AUTO_INGEST = TRUE AS {copy}")
    api.post("statements", sql=";".join([*statements, DOWNSTREAM]))


def deliver_files(api: Api, minutes: int) -> None:
    for _ in range(minutes * 60 // SECONDS_BETWEEN_FILES):
        for table, size in (("orders", 4000), ("payments", 1500)):
            upload(api, table, rows(int(size * (1.2 + math.sin(time.time() / 300) / 2 + random.random()))))
        time.sleep(SECONDS_BETWEEN_FILES)


def capture(api: Api, tab: Tab) -> None:
    tab.page.set_viewport_size({"width": 1440, "height": 600})
    tab.open("/pipeline")
    tab.page.screenshot(path=IMAGES / "console-pipeline.png")
    upload(api, "refunds", rows(48_210) + BAD_ROWS)
    load = api.load("COPY INTO refunds\nFROM @landing/refunds/\nON_ERROR = CONTINUE\nREJECTS = refunds_rejects")
    tab.page.set_viewport_size({"width": 1280, "height": 900})
    tab.page.emulate_media(color_scheme="dark")
    tab.open(f"/loads/{load['id']}")
    tab.page.screenshot(path=IMAGES / "console-load.png")
    tab.page.emulate_media(color_scheme="light")
    upload(api, "invoices", rows(6_000_000))
    running = f"loads/{api.post('loads', sql='COPY INTO invoices FROM @landing/invoices/')['id']}"
    while not (load := api.get(running))["ended"] and not load["percent"]:
        time.sleep(0.1)
    tab.open("/?period=hour")
    api.post(f"{running}/cancel")
    tab.page.screenshot(path=IMAGES / "console-overview.png")
    api.post("statements", sql="REMOVE @landing/invoices/")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("directory", type=Path, help="the server's data directory")
    parser.add_argument("--minutes", type=int, default=60, help="how long files arrive")
    arguments = parser.parse_args()
    with Server(arguments.directory, []) as server:
        api = Api(f"http://127.0.0.1:{server.http_port}")
        create_objects(api)
        deliver_files(api, arguments.minutes)
        with chromium() as browser, Tab(browser, api.url) as tab:
            capture(api, tab)


if __name__ == "__main__":
    main()
