"""The page on running a feed, against an S3 emulator and a webhook on loopback."""

from loading import test_how_to
from loading.test_how_to import HOW_TO, example, run_script, shell, wait_until
from stevedore_server import run
from support import doc_output
from support.mocks.cloud_mocks import serving
from support.mocks.webhook import Webhook
from test_docs import run_page

s3_endpoint, samples, server = test_how_to.s3_endpoint, test_how_to.samples, test_how_to.server


def on_emulator(endpoint):
    return {"STORAGE_TYPE = 's3'": f"STORAGE_TYPE = 's3' ENDPOINT_URL = '{endpoint}'"}


def test_the_feed_refuses_a_bad_file_and_follows_corrections_and_reverts(server, connection, s3_endpoint, tmp_path):
    page, slack = "production-feed.md", Webhook()

    def amounts():
        return [row["amount"] for row in run(connection, "SELECT amount FROM orders ORDER BY id")]

    def follow(step, alert, expected):
        shell(f"cd {tmp_path}\n" + example(page, step, "sh", {}), {"STEVEDORE_ADDR": server.address})
        wait_until(lambda: any(alert in body["text"] for body in slack.accepted) and amounts() == expected)
        rows = run_script(connection, example(page, step, "sql no-run", {}))
        doc_output.check(example(page, step, "text", {}), rows, ordered=True)

    with serving(slack.respond) as receiver:
        values = {"<webhook URL>": receiver.url, "<access key>": "key", "<secret key>": "secret"}
        faster = {"10 SECOND": "0", "AUTO_INGEST = TRUE": "AUTO_INGEST = TRUE MAX_DELAY = 0"}
        run_page(connection, HOW_TO / page, on_emulator(s3_endpoint) | values | faster, ("s3",))
        follow("6. Upload files", "tuesday.csv", [10, 20])
        follow("7. Correct them", "'load_orders' no longer has an open problem", [25, 30, 10])
        assert {row["status"] for row in run(connection, "VERIFY orders_raw FROM @vendor")} == {"ok"}
        run(connection, "REVERT FILE 'tuesday.csv' IN orders_raw")
        wait_until(lambda: amounts() == [20, 10])
        run(connection, "REMOVE @vendor")
