"""An HTTP proxy on a loopback port that records the requests to an Iceberg REST catalog and injects faults.

A hook receives a request and returns the response to send. It decides whether and when the catalog sees the request:

    def lose_response(request):
        proxy.forward(request)
        return DISCONNECT

    with CatalogProxy(catalog.url) as proxy:
        proxy.on(lambda request: request.is_commit, lose_response, times=1)
"""

import contextlib
import http.client
import json
import re
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import unquote, urlsplit

TIMEOUT_SECONDS = 120
TABLE_PATH = re.compile(r"/namespaces/([^/]+)/tables/([^/]+)$")
CONNECTION_HEADERS = {"connection", "content-length", "keep-alive", "transfer-encoding"}


@dataclass
class Request:
    method: str
    # With the query string.
    path: str
    # Names are in lower case.
    headers: dict[str, str]
    body: bytes

    def json(self) -> dict[str, Any]:
        return dict(json.loads(self.body))

    @property
    def table(self) -> str | None:
        """`<namespace>.<table>`, if the path is that of a table."""
        match = TABLE_PATH.search(urlsplit(self.path).path)
        return unquote(".".join(match.groups())) if match else None

    @property
    def is_load(self) -> bool:
        return self.method == "GET" and self.table is not None

    @property
    def is_commit(self) -> bool:
        return self.method == "POST" and self.table is not None

    @property
    def snapshot(self) -> dict[str, Any] | None:
        """The snapshot that a commit adds."""
        updates = self.json()["updates"] if self.is_commit else []
        return next((update["snapshot"] for update in updates if update["action"] == "add-snapshot"), None)


@dataclass
class Response:
    status: int
    body: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)

    def json(self) -> dict[str, Any]:
        return dict(json.loads(self.body))


# Closes the connection without a response.
DISCONNECT = Response(0)

Matcher = Callable[[Request], object]
Hook = Callable[[Request], Response]


def json_response(content: object, status: int = 200, headers: dict[str, str] | None = None) -> Response:
    return Response(status, json.dumps(content).encode(), {"content-type": "application/json", **(headers or {})})


def error_response(status: int, message: str = "injected fault", headers: dict[str, str] | None = None) -> Response:
    return json_response({"error": {"message": message, "type": "InjectedException", "code": status}}, status, headers)


@dataclass(eq=False)
class Rule:
    matches: Matcher
    hook: Hook
    # None means no limit.
    times: int | None
    hits: int = 0


class CatalogProxy:
    """Runs from entering a `with` block until leaving it. Leaving raises the first exception of a hook."""

    def __init__(self, upstream: str) -> None:
        self.upstream = urlsplit(upstream)
        self.requests: list[Request] = []
        self.rules: list[Rule] = []
        self.errors: list[Exception] = []
        self.lock = threading.Lock()

    def __enter__(self) -> "CatalogProxy":
        self.server = ProxyServer(self)
        self.url = f"http://127.0.0.1:{self.server.server_port}{self.upstream.path}"
        threading.Thread(target=self.server.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.server.shutdown()
        self.server.server_close()
        self.reset()

    def on(self, matches: Matcher, hook: Hook, times: int | None = None) -> Rule:
        """Passes the next `times` matching requests to `hook`. The oldest rule that applies takes a request."""
        rule = Rule(matches, hook, times)
        with self.lock:
            self.rules.append(rule)
        return rule

    def remove(self, *rules: Rule) -> None:
        with self.lock:
            self.rules = [rule for rule in self.rules if rule not in rules]

    def reset(self) -> None:
        """Forgets all rules and requests, and raises the first exception of a hook."""
        with self.lock:
            errors, self.errors, self.rules, self.requests = self.errors, [], [], []
        if errors:
            raise errors[0]

    def forward(self, request: Request) -> Response:
        """Sends a request to the catalog. It keeps its Host header, so that signatures remain valid."""
        with contextlib.closing(http.client.HTTPConnection(self.upstream.netloc, timeout=TIMEOUT_SECONDS)) as upstream:
            upstream.request(request.method, request.path, request.body or None, request.headers)
            response = upstream.getresponse()
            return Response(response.status, response.read(), end_to_end(response.getheaders()))

    def respond(self, request: Request) -> Response:
        try:
            with self.lock:
                self.requests.append(request)
                rule = next((rule for rule in self.rules if rule.hits != rule.times and rule.matches(request)), None)
                if rule:
                    rule.hits += 1
            return rule.hook(request) if rule else self.forward(request)
        except Exception as error:
            self.errors.append(error)
            return DISCONNECT


def end_to_end(headers: list[tuple[str, str]]) -> dict[str, str]:
    return {name.lower(): value for name, value in headers if name.lower() not in CONNECTION_HEADERS}


class ProxyServer(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, proxy: CatalogProxy) -> None:
        super().__init__(("127.0.0.1", 0), ProxyHandler)
        self.proxy = proxy


class ProxyHandler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: ProxyServer

    def handle(self) -> None:
        # Tests kill clients in the middle of a request.
        with contextlib.suppress(ConnectionError):
            super().handle()

    def relay(self) -> None:
        length = int(self.headers.get("content-length", 0))
        request = Request(self.command, self.path, end_to_end(self.headers.items()), self.rfile.read(length))
        response = self.server.proxy.respond(request) if len(request.body) == length else DISCONNECT
        if response is DISCONNECT:
            self.close_connection = True
            return
        self.send_response_only(response.status)
        for name, value in response.headers.items():
            self.send_header(name, value)
        self.send_header("content-length", str(len(response.body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(response.body)

    do_DELETE = do_GET = do_HEAD = do_POST = do_PUT = relay

    def log_message(self, *_: object) -> None:
        pass
