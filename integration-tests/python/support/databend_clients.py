"""Ways to a server's HTTP port: Databend's driver, and plain requests for what no driver sends."""

import time
from collections.abc import Callable
from urllib.parse import urlencode

import requests
from databend_driver import BlockingDatabendClient, BlockingDatabendConnection

from stevedore_server import Server

PATIENCE_SECONDS = 120
# More rows than any test reads.
ENDLESS = "SELECT number FROM numbers(1000000000000)"


def dsn(server: Server, database: str = "default", account: str = "root:", **options: object) -> str:
    return f"databend://{account}@127.0.0.1:{server.http_port}/{database}?{urlencode({'sslmode': 'disable'} | options)}"


def connect(server: Server, database: str = "default", **options: object) -> BlockingDatabendConnection:
    return BlockingDatabendClient(dsn(server, database, **options)).get_conn()


def rows(driver: BlockingDatabendConnection, sql: str, parameters: object = None) -> list[tuple]:
    return [row.values() for row in driver.query_iter(sql, parameters)]


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        assert time.monotonic() < deadline, "waited in vain"
        time.sleep(0.1)


class Http:
    """Sends requests as one user, and keeps neither cookies nor a session."""

    def __init__(self, server: Server, auth: tuple[str, str] | None = ("root", "")) -> None:
        self.url = f"http://127.0.0.1:{server.http_port}"
        self.auth = auth

    def send(self, method: str, path: str, **arguments: object) -> requests.Response:
        with requests.Session() as session:
            session.trust_env = False
            url = self.url + path.removeprefix(self.url)
            return session.request(method, url, auth=self.auth, timeout=PATIENCE_SECONDS, **arguments)

    def start(self, sql: str, query_id: str | None = None, **fields: object) -> dict:
        """The first page. It waits for its rows, unless `pagination` says otherwise."""
        body = {"sql": sql, "pagination": {"wait_time_secs": 100}} | fields
        return self.send("POST", "/v1/query", json=body, headers={"X-DATABEND-QUERY-ID": query_id}).json()

    def pages_from(self, page: dict) -> list[dict]:
        pages = [page]
        while pages[-1]["next_uri"]:
            pages.append(self.send("GET", pages[-1]["next_uri"]).json())
        return pages

    def data(self, sql: str, **fields: object) -> list[list[str | None]]:
        pages = self.pages_from(self.start(sql, **fields))
        assert pages[-1]["error"] is None, pages[-1]["error"]
        return [row for page in pages for row in page["data"]]


def refusal(answer: requests.Response) -> tuple[int, int]:
    """The status and the error's code."""
    return answer.status_code, answer.json()["error"]["code"]
