"""The page that offers the answers for held files."""

import html
import re

import requests

from support.console_fixture import TIMEOUT_SECONDS, Console
from support.coordinator_cluster import wait_for

SINGLE_CSV = (
    "FILE_FORMAT = (TYPE = CSV OUTPUT_HEADER = TRUE) SINGLE = TRUE USE_RAW_PATH = TRUE INCLUDE_QUERY_ID = FALSE"
)


def test_a_button_applies_the_chosen_answer_with_the_privileges_of_its_statements(tmp_path):
    with Console(tmp_path, accounts=True) as console:
        stage = console.stage({"a.csv": "id,score\n1,<b>\n2,NA\n"}, "FILE_FORMAT = (TYPE = CSV)")
        console.sql("CREATE TABLE scores (id INT, score INT)")
        console.sql(f"CREATE PIPE p AUTO_INGEST = TRUE MAX_DELAY = 0 AS COPY INTO scores FROM @{stage} SETTLE_TIME = 0")
        wait_for(lambda: console.sql("SELECT * FROM system.fixes"))

        def send(api, method, path):
            headers = {"origin": console.url}
            return requests.request(method, console.url + path, auth=api.auth, headers=headers, timeout=TIMEOUT_SECONDS)

        assert "/problems/fixes?pipe=p" in send(console.api, "GET", "/problems").text
        page = send(console.api, "GET", "/problems/fixes?pipe=p").text
        assert "&lt;b&gt;" in page
        action = html.unescape(re.search(r'action="(/problems/fixes[^"]*)"', page)[1])

        assert "&lt;b&gt;" not in send(console.user("OPERATE ON PIPE p"), "GET", "/problems/fixes?pipe=p").text
        assert not send(console.user("MONITOR ON PIPE p"), "POST", action).ok
        applied = send(console.api, "POST", action)
        assert "Applied 1 statement." in applied.text
        address = applied.url.removeprefix(console.url)
        wait_for(lambda: "The files have loaded." in send(console.api, "GET", address).text)
        assert console.ids("scores") == [1, 2]

        # Loaded values need SELECT, and a question without a recommendation needs a choice.
        console.sql("INSERT INTO scores VALUES (3, 73100)")
        console.sql(f"COPY INTO @{stage}/b.csv FROM (SELECT 4 AS id, 70000 AS bonus) {SINGLE_CSV}")
        console.sql("ALTER PIPE p REFRESH")
        wait_for(lambda: console.sql("SELECT * FROM system.fixes"))
        page = send(console.api, "GET", "/problems/fixes?pipe=p").text
        assert "73100" in page
        assert 'method="post" action="/problems/fixes' not in page
        page = send(console.user("MONITOR ON PIPE p"), "GET", "/problems/fixes?pipe=p").text
        assert "70000" in page
        assert "73100" not in page


def test_the_fix_of_a_failed_copy_opens_in_the_editor(tmp_path):
    with Console(tmp_path) as console:
        stage = console.stage({"a.csv": "id,amounts\n1,30\n"}, "FILE_FORMAT = (TYPE = CSV)")
        console.sql("CREATE TABLE orders (id INT, amount INT)")
        load = console.api.load(f"COPY INTO orders FROM @{stage}")
        address = f"{console.url}/loads/{load['id']}/fix"
        page = html.unescape(requests.post(address, headers={"origin": console.url}, timeout=TIMEOUT_SECONDS).text)
        assert "adds 'amounts' (BIGINT, such as '30')" in page
        assert "ALTER TABLE default.orders MODIFY COLUMN amount ALIASES ('amounts');" in page
