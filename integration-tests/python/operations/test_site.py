"""The manual's site, as a reader uses it in Chromium."""

import ast
import functools
import re
import subprocess
import threading
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from playwright.sync_api import expect

from support.console_browser import chromium

RUN = Path(__file__).resolve().parents[1] / "run"
HOOKS = RUN.parents[2] / "docs/site/hooks.py"


@pytest.fixture(scope="module")
def page(tmp_path_factory):
    site = tmp_path_factory.mktemp("site")
    subprocess.run([RUN, "docs", "build", "--quiet", "--site-dir", site], check=True)
    handler = functools.partial(SimpleHTTPRequestHandler, directory=site)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server, chromium() as browser:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield browser.new_page(base_url=f"http://127.0.0.1:{server.server_port}/")
        server.shutdown()


@pytest.mark.parametrize(
    ("words", "path"),
    [
        ("backfill", "how-to/backfill/"),
        ("duplicates", "how-to/troubleshooting/"),
        ("GDPR", "how-to/erase-a-person/"),
        ("Python", "python-tutorial/"),
        ("Snowpipe", "guide/migrate/"),
        ("pause pipe", "guide/pipes/"),
    ],
)
def test_the_first_result_of_a_search_is_the_page_for_that_job(page, words, path):
    page.goto(f"?q={words}")
    first_result = page.locator(".md-search-result__link").first
    assert f"/{path}" in first_result.get_attribute("href")


def test_a_warning_is_shown_as_a_box(page):
    page.goto("guide/copy-into/")
    expect(page.locator(".admonition.warning")).to_contain_text("A half-written local file")


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("internals/loading/", "crates/worker/"),
        ("internals/loading/#lanes", "crates/worker/#lanes"),
        ("internals/loading/#fixes", "crates/engine/#fixes"),
        ("internals/exactly-once/", "crates/state/#exactly-once"),
        ("internals/exactly-once/#slices", "crates/state/#slices"),
        ("how-to/revert-a-load/", "how-to/correct-data/#revert-a-load"),
        ("how-to/revert-a-load/#revert-a-whole-copy", "how-to/correct-data/#revert-a-whole-copy"),
        ("how-to/catalog-trino/#limitations", "how-to/other-engines/#trino-limits"),
        ("guide/without-strict/#modified-uploads", "guide/load/#changed-files"),
        ("speed/#small-commits", "internals/benchmarks/#small-commits"),
    ],
)
def test_an_old_address_leads_to_the_same_text(page, old, new):
    page.goto(old)
    expect(page).to_have_url(new)


def test_every_former_page_redirects_to_an_existing_section(page):
    """The test above runs the script that redirects. This one reads its targets, which is much faster."""
    table = re.search(r"^REDIRECTS = (\{.*?^\})", HOOKS.read_text("utf-8"), re.MULTILINE | re.DOTALL)[1]
    for old, new in ast.literal_eval(table).items():
        assert f'../{new}"' in page.request.get(old.partition("#")[0]).text(), old
        address, _, anchor = new.partition("#")
        assert (f'id="{anchor}"' if anchor else "<h1") in page.request.get(address).text(), new


def test_the_guide_links_to_the_scripts_of_the_example(page):
    page.goto("how-to/deploy-from-git/")
    page.get_by_role("link", name="deploy/example").click()
    expect(page.get_by_role("article")).to_contain_text("CREATE OR ALTER PIPE")
