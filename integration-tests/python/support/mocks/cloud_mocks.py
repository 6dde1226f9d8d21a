"""Loopback servers that stand in for the clouds' token services, authorization layers and an HTTP proxy."""

import contextlib
import http.client
import json
import re
import select
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, unquote, urlsplit

POD_TOKEN, CLIENT_SECRET = "token-of-the-pod", "secret-of-the-principal"
TENANT, CLIENT = "tenant-1", "client-1"
POD_ROLE, OTHER_ROLE = "arn:aws:iam::123456789012:role/pod", "arn:aws:iam::123456789012:role/other"


@dataclass
class Request:
    method: str
    target: str
    headers: Message
    body: bytes

    @property
    def path(self) -> str:
        return unquote(urlsplit(self.target).path)

    @property
    def query(self) -> dict[str, str]:
        return dict(parse_qsl(urlsplit(self.target).query, keep_blank_values=True))


Response = tuple[int, dict[str, str], bytes]


def error(status: int, code: str, message: str = "") -> Response:
    return status, {}, f"<Error><Code>{code}</Code><Message>{message}</Message></Error>".encode()


class Mock(ThreadingHTTPServer):
    """Records requests, and answers each with `respond`."""

    request_queue_size = 128

    def __init__(self, respond: Callable[[Request], Response], certificates: Path | None = None) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.respond = respond
        self.requests: list[Request] = []
        self.url = f"http{'s' if certificates else ''}://127.0.0.1:{self.server_port}"
        if certificates:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificates / "tls.crt", certificates / "tls.key")
            self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)

    def handle_error(self, *_: object) -> None:
        """Clients are killed, and reject certificates."""


@contextlib.contextmanager
def serving(respond: Callable[[Request], Response], certificates: Path | None = None) -> Iterator[Mock]:
    with Mock(respond, certificates) as mock:
        threading.Thread(target=mock.serve_forever, args=[0.05], daemon=True).start()
        try:
            yield mock
        finally:
            mock.shutdown()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Mock

    def serve(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.headers["Transfer-Encoding"] == "chunked":
            del self.headers["Transfer-Encoding"]
            while size := int(self.rfile.readline(), 16):
                body += self.rfile.read(size + 2)[:-2]
            self.rfile.readline()
        request = Request(self.command, self.path, self.headers, body)
        self.server.requests.append(request)
        status, headers, body = self.server.respond(request)
        self.send_response_only(status)
        if self.command == "CONNECT" and status == 200:
            self.end_headers()
            return self.tunnel()
        if self.command != "HEAD" or "content-length" not in headers:
            headers = headers | {"content-length": str(len(body))}
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = do_CONNECT = serve

    def tunnel(self) -> None:
        self.close_connection = True
        with socket.create_connection(("127.0.0.1", int(self.path.rpartition(":")[2]))) as target:
            other = {self.connection: target, target: self.connection}
            while True:
                for source in select.select(list(other), [], [])[0]:
                    if not (data := source.recv(1 << 16)):
                        return
                    other[source].sendall(data)


def forward(request: Request, url: str) -> Response:
    """Sends a request to the loopback port of `url`."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", urlsplit(url).port, timeout=60)) as connection:
        target = urlsplit(request.target)._replace(scheme="", netloc="").geturl()
        connection.request(request.method, target, request.body or None, dict(request.headers.items()))
        response = connection.getresponse()
        headers = {name.lower(): value for name, value in response.getheaders()}
        kept = {name: value for name, value in headers.items() if name not in ("transfer-encoding", "connection")}
        return response.status, kept, response.read()


def proxy(request: Request) -> Response:
    return (200, {}, b"") if request.method == "CONNECT" else forward(request, request.target)


class TokenService:
    """The metadata and token services of AWS, Google Cloud and Azure, with the checks that their manuals describe."""

    def __init__(self) -> None:
        # The subject of each credential, in the order of issue.
        self.issued: list[str] = []
        # Clients renew credentials that have less than five minutes left.
        self.seconds = 3600
        self.lock = threading.Lock()

    def number_in(self, request: Request) -> int | None:
        """The credential that a request to a store carries."""
        found = re.search(r"ISSUED(\d+)", request.headers.get("Authorization", ""))
        return int(found[1]) if found else None

    def subject_of(self, request: Request) -> str | None:
        number = self.number_in(request)
        return None if number is None else self.issued[number]

    def issue(self, subject: str) -> str:
        with self.lock:
            self.issued.append(subject)
            return f"ISSUED{len(self.issued) - 1}"

    def aws_keys(self, subject: str, token_name: str) -> dict[str, str]:
        expires = datetime.now(timezone.utc) + timedelta(seconds=self.seconds)
        keys = {"AccessKeyId": self.issue(subject), "SecretAccessKey": "issued-secret", token_name: "issued-session"}
        return keys | {"Expiration": expires.strftime("%Y-%m-%dT%H:%M:%SZ")}

    def sts(self, action: str, subject: str) -> Response:
        keys = "".join(f"<{name}>{value}</{name}>" for name, value in self.aws_keys(subject, "SessionToken").items())
        result = f"<{action}Result><Credentials>{keys}</Credentials></{action}Result>"
        return 200, {}, f"<{action}Response>{result}</{action}Response>".encode()

    def bearer(self, subject: str) -> Response:
        token = {"access_token": self.issue(subject), "token_type": "Bearer", "expires_in": self.seconds}
        return 200, {}, json.dumps(token | {"expires_on": str(int(time.time()) + self.seconds)}).encode()

    def __call__(self, request: Request) -> Response:
        path, headers = request.path, request.headers
        fields = request.query | dict(parse_qsl(request.body.decode()))
        if fields.get("Action") == "AssumeRoleWithWebIdentity":
            if (fields["WebIdentityToken"], fields["RoleArn"]) != (POD_TOKEN, POD_ROLE):
                return error(400, "ExpiredTokenException", f"Token expired: {fields['WebIdentityToken']}")
            return self.sts(fields["Action"], "irsa")
        if fields.get("Action") == "AssumeRole":
            is_allowed = self.subject_of(request) and fields["RoleArn"] == OTHER_ROLE
            return self.sts(fields["Action"], "other role") if is_allowed else error(403, "AccessDenied")
        if path == "/v1/credentials":
            if headers["Authorization"] != POD_TOKEN:
                return 400, {}, b"ExpiredTokenException: the token included in the request is expired"
            return 200, {}, json.dumps(self.aws_keys("pod identity", "Token")).encode()
        if path == "/latest/api/token" and request.method == "PUT":
            return 200, {}, b"session"
        if path.startswith("/latest/meta-data/") and headers["X-aws-ec2-metadata-token"] == "session":
            body = "node" if path.endswith("/") else json.dumps(self.aws_keys("instance profile", "Token"))
            return 200, {}, body.encode()
        if path.endswith("/service-accounts/default/token") and headers["Metadata-Flavor"] == "Google":
            return self.bearer("gke")
        if path == "/metadata/identity/oauth2/token" and headers["Metadata"] == "true":
            return self.bearer("managed identity")
        if path == f"/{TENANT}/oauth2/v2.0/token" and fields["client_id"] == CLIENT:
            if fields.get("client_assertion") == POD_TOKEN:
                return self.bearer("aks")
            if fields.get("client_secret") == CLIENT_SECRET:
                return self.bearer("service principal")
            code = "AADSTS7000215" if "client_secret" in fields else "AADSTS700024"
            return 401, {}, json.dumps({"error": "invalid_client", "error_description": f"{code}: refused"}).encode()
        return error(404, "NotFound")


def machine_environment(url: str, subject: str, token_file: Path) -> dict[str, str]:
    """The variables of a machine with this identity. Every metadata and token endpoint is `url`."""
    endpoints = {
        "AWS_EC2_METADATA_SERVICE_ENDPOINT": url,
        "AWS_ENDPOINT_URL_STS": url,
        "GCE_METADATA_HOST": urlsplit(url).netloc,
        "GCE_METADATA_IP": urlsplit(url).netloc,
        "IDENTITY_ENDPOINT": f"{url}/metadata/identity/oauth2/token",
        "AZURE_AUTHORITY_HOST": f"{url}/",
    }
    azure = {"AZURE_CLIENT_ID": CLIENT, "AZURE_TENANT_ID": TENANT}
    own = {
        "irsa": {"AWS_WEB_IDENTITY_TOKEN_FILE": str(token_file), "AWS_ROLE_ARN": POD_ROLE},
        "pod identity": {
            "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{url}/v1/credentials",
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(token_file),
        },
        "aks": azure | {"AZURE_FEDERATED_TOKEN_FILE": str(token_file)},
        "service principal": azure | {"AZURE_CLIENT_SECRET": CLIENT_SECRET},
    }
    return endpoints | own.get(subject, {})


class PubSub:
    """A pull subscription. Each pull returns all messages that were not acknowledged."""

    SUBSCRIPTION = "projects/acme/subscriptions/landing"

    def __init__(self, trusts: Callable[[str], object]) -> None:
        self.trusts = trusts
        self.messages: dict[str, object] = {}
        # Responses that replace those of the methods `pull` and `acknowledge`.
        self.faults: dict[str, Response] = {}

    def publish(self, event_type: str, bucket: str, name: str) -> None:
        attributes = {"eventType": event_type, "bucketId": bucket, "objectId": name}
        self.messages[f"{event_type} {name}"] = {"data": "e30=", "attributes": attributes}

    def __call__(self, request: Request) -> Response:
        path, _, method = request.path.partition(":")
        if not self.trusts(request.headers.get("Authorization", "")):
            return 401, {}, b'{"error": {"status": "UNAUTHENTICATED"}}'
        if path != f"/v1/{self.SUBSCRIPTION}":
            return 404, {}, b'{"error": {"status": "NOT_FOUND"}}'
        if fault := self.faults.get(method):
            return fault
        if method == "acknowledge":
            for ack_id in json.loads(request.body)["ackIds"]:
                self.messages.pop(ack_id, None)
            return 200, {}, b"{}"
        # Limits the rate of redelivery.
        time.sleep(0.1)
        received = [{"ackId": ack_id, "message": message} for ack_id, message in self.messages.copy().items()]
        return 200, {}, json.dumps({"receivedMessages": received} if received else {}).encode()
