"""The console with many pipes, of which 20 are in trouble. Writes screenshots to STEVEDORE_SCREENSHOTS, if set."""

import os
import re
from pathlib import Path

import pytest
from playwright.sync_api import expect

from support.console_browser import Tab, chromium
from support.console_fixture import Console
from support.coordinator_cluster import wait_for
from support.tiers import FULL

NAMES = [f"load_orders_vendor_{number:03}" for number in range(500)]
FAILING, STALLED, OVERDUE = NAMES[100:110], NAMES[200:205], NAMES[300:305]
# Two pages are enough by default. A debug build needs minutes to create and list 500 pipes.
PIPES = NAMES if FULL else NAMES[:40] + FAILING + STALLED + OVERDUE
HEALTHY = [pipe for pipe in PIPES if pipe not in FAILING + STALLED + OVERDUE]
# The shape and the names of deploy/example.
LONG_FLOW = """
CREATE DATABASE shop_prod;
USE shop_prod;
CREATE STAGE vendor_prod FILE_FORMAT = (TYPE = CSV);
CREATE TABLE orders_raw (id BIGINT NOT NULL);
CREATE TABLE orders FROM CHANGES orders_raw ON (id);
CREATE TABLE large_orders (id BIGINT);
CREATE STREAM order_changes ON TABLE orders APPEND_ONLY = FALSE;
CREATE PIPE load_orders_prod AS COPY INTO orders_raw FROM @vendor_prod;
CREATE TASK track_large_orders_prod WHEN STREAM_STATUS('order_changes') AS
    INSERT INTO large_orders SELECT id FROM order_changes;
"""
OVERFLOWING = """() => [...document.querySelectorAll("html, .scroll, .node, .node .name")]
    .filter((element) => element.scrollWidth > element.clientWidth)
    .map((element) => element.textContent.slice(0, 80))"""


def create_pipes(console):
    healthy = console.stage({f"{pipe}/bad.csv": "seven\n" for pipe in FAILING}, "FILE_FORMAT = (TYPE = CSV)")
    dropped = console.stage({}, "FILE_FORMAT = (TYPE = CSV)")
    console.write(healthy, {f"{FAILING[0]}/worse.csv": "eight\n", f"{FAILING[0]}/good.csv": "1\n2\n"})
    console.sql("CREATE TABLE orders (id INT)")
    for pipe in PIPES:
        options = "AUTO_INGEST = TRUE IDLE_ALERT_AFTER = 1 SECOND" if pipe in OVERDUE else ""
        stage = dropped if pipe in STALLED else healthy
        console.sql(f"CREATE PIPE {pipe} {options} AS COPY INTO orders FROM @{stage}/{pipe}/")
    for pipe in FAILING + STALLED:
        console.sql(f"ALTER PIPE {pipe} REFRESH")
    console.sql(f"DROP STAGE {dropped}")


def problems(console, object_type):
    found = console.api.get("problems", all_objects=True)["problems"]
    return {problem["name"] for problem in found if problem["object_type"] == object_type}


@pytest.fixture
def console(tmp_path):
    with Console(tmp_path) as console:
        create_pipes(console)
        wait_for(lambda: console.api.get(f"pipes/{FAILING[0]}")["failed_files"] == 2)
        wait_for(lambda: problems(console, "pipe") == {*FAILING, *STALLED, *OVERDUE})
        yield console


@pytest.fixture
def tab(console):
    with chromium() as browser, Tab(browser, console.url) as tab:
        tab.page.set_viewport_size({"width": 1366, "height": 768})
        yield tab


def check_width(tab, screenshot):
    if directory := os.environ.get("STEVEDORE_SCREENSHOTS"):
        tab.page.screenshot(path=Path(directory, f"{screenshot}.png"), full_page=True)
    assert tab.page.evaluate(OVERFLOWING) == [], screenshot


def check_pipe_list(tab):
    names = tab.main.locator("tbody td:first-child > a:first-child")
    tab.open("/pipes")
    expect(names).to_have_text(FAILING + STALLED + OVERDUE + HEALTHY[:30])
    expect(tab.row(FAILING[1])).to_contain_text(re.compile("bad.csv.*seven.*Held files", re.DOTALL))
    expect(tab.row(STALLED[0])).to_contain_text("Stalled")
    expect(tab.row(OVERDUE[0])).to_contain_text("Overdue")
    expect(tab.main.get_by_role("row").filter(has_text="Running")).to_have_count(30)
    check_width(tab, "pipes")
    tab.follow("Next page")
    expect(names).to_have_text(HEALTHY[30:80])

    tab.field("Status").select_option(label="With problems")
    expect(tab.main).to_contain_text(f"20 of {len(PIPES)} pipes")
    tab.follow("Held")
    tab.follow("Held")
    expect(names).to_have_text(STALLED + OVERDUE + FAILING[1:] + FAILING[:1])
    tab.field("Filter").fill("vendor_30")
    expect(names).to_have_text(OVERDUE)
    for _ in range(2):
        tab.page.wait_for_event("requestfinished", lambda request: "vendor_30" in request.url)
    expect(tab.field("Filter")).to_have_value("vendor_30")
    expect(tab.field("Filter")).to_be_focused()
    expect(names).to_have_text(OVERDUE)


def check_pipeline(tab, console):
    tab.open("/pipeline?status=problems")
    expect(tab.main.get_by_role("article", name="Pipe ")).to_have_count(10)
    expect(tab.main.get_by_role("article", name=f"Pipe {FAILING[0]}")).to_contain_text("Held files")
    check_width(tab, "pipeline")
    console.api.post("statements", sql=LONG_FLOW)
    tab.open("/pipeline?name=load_orders_prod")
    expect(tab.main.get_by_role("article")).to_have_count(7)
    check_width(tab, "pipeline-long-flow")


def check_dismiss(tab, console):
    tab.open(f"/pipes/{FAILING[0]}")
    expect(tab.region("Problems")).to_contain_text("files_failed")
    expect(tab.page.get_by_role("img", name="Rows loaded: 2 in 30 days")).to_be_visible()
    days = console.api.get(f"pipes/{FAILING[0]}/days")["days"]
    assert (len(days), sum(day["failed_files"] for day in days)) == (30, 2)
    open_files, dismissed = tab.region("Files not loaded"), tab.region("Dismissed files")
    tab.button("Dismiss", open_files.get_by_role("row", name="worse.csv")).click()
    expect(dismissed).to_contain_text("worse.csv")
    expect(open_files).not_to_contain_text("worse.csv")
    check_width(tab, "pipe")
    tab.check_accessibility()
    tab.follow("View all", open_files)
    expect(tab.main.get_by_role("row", name="worse.csv")).to_contain_text("Dismissed")
    expect(tab.main.get_by_role("row", name="bad.csv")).to_contain_text("Held")
    tab.field("State").select_option(label="Dismissed")
    expect(tab.main.get_by_role("row", name="bad.csv")).to_have_count(0)
    expect(tab.main.get_by_role("row", name="worse.csv")).to_be_visible()
    tab.open(f"/pipes/{FAILING[0]}")
    tab.button("Dismiss held files").click()
    expect(dismissed).to_contain_text("bad.csv")
    expect(tab.header).to_contain_text("Running")
    tab.button("Retry", dismissed.get_by_role("row", name="bad.csv")).click()
    expect(tab.region("Problems")).to_contain_text("bad.csv")


def check_acknowledge(tab, console):
    name = console.table({"a.csv": "1,a\nseven,b\n"})
    console.sql(f"COPY INTO {name} FROM @{name} ON_ERROR = CONTINUE")
    tab.open("/")
    expect(tab.region("Needs attention").get_by_role("row")).to_have_count(11)
    check_width(tab, "overview")
    tab.follow("View all", tab.region("Needs attention"))
    check_width(tab, "problems")
    tab.button("Acknowledge", tab.row(name)).click()
    expect(tab.row(name)).to_have_count(0)
    assert name not in problems(console, "table")


def test_many_pipes_of_which_twenty_are_in_trouble(tab, console):
    check_pipe_list(tab)
    check_pipeline(tab, console)
    check_dismiss(tab, console)
    check_acknowledge(tab, console)
