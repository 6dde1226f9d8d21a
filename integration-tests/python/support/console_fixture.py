"""A server with or without accounts, and a client that checks each API response against the OpenAPI document."""

import contextlib
import itertools
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import requests
from jsonschema import Draft202012Validator

from stevedore_server import Server, run

API_PREFIX = "/api/v1/"
ADMIN = "ada"
PASSWORD = "a long password"
TIMEOUT_SECONDS = 60

Row = dict[str, Any]

numbers = itertools.count(1)


class OpenApi:
    def __init__(self, document: Row) -> None:
        self.document = document
        base = document.get("servers", [{"url": ""}])[0]["url"].rstrip("/")
        self.operations = {
            (method.upper(), base + path): operation
            for path, item in document["paths"].items()
            for method, operation in item.items()
            if "responses" in operation
        }

    def operation(self, method: str, path: str) -> Row | None:
        for (known_method, template), operation in self.operations.items():
            if known_method == method and re.fullmatch(re.sub(r"\{\w+\}", "[^/]+", template), path):
                return dict(operation)
        return None

    def validate(self, response: requests.Response) -> None:
        method, path = str(response.request.method), response.request.path_url.partition("?")[0]
        status = str(response.status_code)
        summary = f"{method} {path}: {status} {response.text[:500]}"
        operation = self.operation(method, path)
        if operation is None:
            assert not response.ok, f"undocumented operation: {summary}"
            # All operations have the same errors.
            operation = self.operations["POST", f"{API_PREFIX}statements"]
        responses = operation["responses"]
        documented = responses.get(status) or responses.get(f"{status[0]}XX") or responses.get("default")
        assert documented, f"undocumented status: {summary}"
        if "$ref" in documented:
            documented = self.document["components"]["responses"][documented["$ref"].rpartition("/")[2]]
        if "content" not in documented:
            assert not response.content, f"undocumented body: {summary}"
            return
        media_type = response.headers.get("content-type", "").partition(";")[0]
        assert media_type in documented["content"], f"undocumented content type '{media_type}': {summary}"
        schema = documented["content"][media_type]["schema"] | {"components": self.document["components"]}
        Draft202012Validator(schema, format_checker=Draft202012Validator.FORMAT_CHECKER).validate(response.json())


class Api:
    """Paths are relative to /api/v1/. A user signs in with Basic authentication, a token with Bearer."""

    def __init__(self, url: str, user: str | None = None, password: str = PASSWORD, token: str | None = None) -> None:
        self.url, self.user = url, user
        self.auth = (user, password) if user else None
        self.headers = {"authorization": f"Bearer {token}"} if token else {}
        self.openapi = OpenApi(json_body(self.send("GET", "openapi.json")))

    def send(self, method: str, path: str, **options: object) -> requests.Response:
        merged: Row = {"auth": self.auth, "timeout": TIMEOUT_SECONDS, "allow_redirects": False, **options}
        merged["headers"] = self.headers | merged.get("headers", {})
        return requests.request(method, f"{self.url}{API_PREFIX}{path}", **merged)

    def request(self, method: str, path: str, **options: object) -> requests.Response:
        """Returns a validated response of any status. The options are those of `requests`."""
        response = self.send(method, path, **options)
        self.openapi.validate(response)
        return response

    def get(self, path: str, /, **query: object) -> Row:
        return json_body(self.request("GET", path, params=query_string(query)))

    def post(self, path: str, /, **body: object) -> Row:
        return json_body(self.request("POST", path, json=body))

    def put(self, path: str, content: bytes, /, **query: object) -> Row:
        return json_body(self.request("PUT", path, data=content, params=query_string(query)))

    def load(self, sql: str) -> Row:
        """Submits a load, and returns it when it has ended."""
        load = self.get(f"loads/{self.post('loads', sql=sql)['id']}", wait=50)
        assert load["ended"], load
        return load

    def pages(self, path: str, /, **query: object) -> Iterator[Row]:
        yield (page := self.get(path, **query))
        while token := page.get("next_page_token"):
            yield (page := self.get(path, **query, page_token=token))

    def error(self, method: str, path: str, /, **arguments: object) -> Row:
        """The error of a request that must fail, and its `status`. The arguments are a POST's body, or the query."""
        options = {"json": arguments} if method == "POST" else {"params": query_string(arguments)}
        response = self.request(method, path, **options)
        assert not response.ok, response.text
        return {**response.json()["error"], "status": response.status_code}


def query_string(query: Row) -> Row:
    return {name: str(value).lower() if isinstance(value, bool) else value for name, value in query.items()}


def json_body(response: requests.Response) -> Row:
    assert response.ok, f"{response.request.method} {response.url}: {response.status_code} {response.text}"
    body: Row = response.json() if response.content else {}
    return body


class Console:
    """Runs from entering a `with` block until leaving it. With accounts, `api` and `sql` act as the administrator."""

    def __init__(self, folder: Path, accounts: bool = False, arguments: tuple[str, ...] = ()) -> None:
        self.accounts = accounts
        self.files, self.pause_points = folder.resolve() / "files", folder / "pause"
        self.files.mkdir(parents=True)
        self.pause_points.mkdir()
        environment = {"STEVEDORE_TEST_PAUSE_DIR": str(self.pause_points)}
        self.server = Server(
            folder / "data", [self.files], allow_private_network=True, arguments=arguments, environment=environment
        )
        self.url = f"http://127.0.0.1:{self.server.http_port}"

    def __enter__(self) -> "Console":
        with contextlib.ExitStack() as stack:
            stack.enter_context(self.server)
            self.connection = stack.enter_context(self.server.connect())
            if self.accounts:
                self.sql(f"CREATE USER {ADMIN} IDENTIFIED BY '{PASSWORD}' WITH DEFAULT_ROLE = 'account_admin'")
                self.connection = stack.enter_context(self.server.connect({"username": ADMIN, "password": PASSWORD}))
            self.api = Api(self.url, ADMIN if self.accounts else None)
            self.resources = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self.resources.close()

    def sql(self, statement: str) -> list[Row]:
        """Runs a statement over Flight SQL, independently of the console."""
        rows: list[Row] = run(self.connection, statement)
        return rows

    def user(self, *privileges: str) -> Api:
        """Creates a user with privileges such as `SELECT ON default.t`."""
        name = f"user_{next(numbers)}"
        self.sql(f"CREATE USER {name} IDENTIFIED BY '{PASSWORD}'")
        for privilege in privileges:
            self.sql(f"GRANT {privilege} TO USER {name}")
        return Api(self.url, name)

    def stage(self, files: dict[str, str | bytes], options: str = "") -> str:
        """Creates a stage on a new local directory, and returns its name."""
        name = f"stage_{next(numbers)}"
        (self.files / name).mkdir()
        self.write(name, files)
        self.sql(f"CREATE STAGE {name} URL = 'fs://{self.files / name}/' {options}")
        return name

    def table(self, files: dict[str, str | bytes]) -> str:
        """Creates an empty table and a stage of CSV files for it, and returns the name of both."""
        name = self.stage(files, "FILE_FORMAT = (TYPE = CSV)")
        self.sql(f"CREATE TABLE {name} (id INT, note VARCHAR)")
        return name

    def ids(self, table: str) -> list[int]:
        return sorted(row["id"] for row in self.sql(f"SELECT id FROM {table}"))

    def write(self, stage: str, files: dict[str, str | bytes]) -> None:
        for name, content in files.items():
            path = self.files / stage / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content.encode() if isinstance(content, str) else content)

    @contextlib.contextmanager
    def pause(self, point: str) -> Iterator[None]:
        """Holds all work that reaches a pause point."""
        (self.pause_points / point).touch()
        try:
            yield
        finally:
            (self.pause_points / point).unlink()
