"""An in-memory S3 server on a loopback port, with the latency and bandwidth of a remote store. It counts requests.

It has one bucket, and does not check signatures.
"""

import contextlib
import itertools
import re
import threading
import time
from collections import Counter
from collections.abc import Iterator
from http import HTTPStatus
from socketserver import StreamRequestHandler, ThreadingTCPServer
from urllib.parse import parse_qsl, unquote, urlsplit
from xml.sax.saxutils import escape, unescape

BUCKET = "bucket"
KEYS_PER_PAGE = 1_000
FIRST_CHUNK_BYTES, CHUNK_BYTES = 64 << 10, 1 << 20


class SlowS3(ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 1_024

    def __init__(self, latency_seconds: float, bytes_per_second: float) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.latency_seconds, self.bytes_per_second = latency_seconds, bytes_per_second
        self.endpoint = f"http://127.0.0.1:{self.server_address[1]}"
        self.objects: dict[str, bytes] = {}
        self.uploads: dict[str, dict[int, bytes]] = {}
        self.upload_ids = itertools.count()
        self.requests: list[str] = []
        self.etag_format = '"{:032x}"'

    def etag(self, data: bytes) -> str:
        return self.etag_format.format(id(data))

    def take_counts(self) -> Counter[str]:
        """The requests since the last call, by class: LIST, GET (with HEAD) and PUT (with POST and DELETE)."""
        requests, self.requests = self.requests, []
        return Counter(requests)

    def handle_error(self, *_: object) -> None:
        """Clients close connections in the middle of a response when they have read enough."""


@contextlib.contextmanager
def slow_s3(latency_seconds: float, bytes_per_second: float) -> Iterator[SlowS3]:
    with SlowS3(latency_seconds, bytes_per_second) as store:
        threading.Thread(target=store.serve_forever, daemon=True).start()
        yield store
        store.shutdown()


def element(name: str, *children: str, **texts: object) -> str:
    leaves = "".join(f"<{tag}>{escape(str(text))}</{tag}>" for tag, text in texts.items())
    return f"<{name}>{leaves}{''.join(children)}</{name}>"


def listed_object(key: str, data: bytes, tag: str) -> str:
    return element("Contents", Key=key, LastModified="2024-05-01T08:00:00.000Z", ETag=tag, Size=len(data))


def read_object(data: bytes, tag: str, range_header: str) -> tuple[int, memoryview, dict[str, str]]:
    """The status, body and headers of the response to a GET."""
    headers = {"ETag": tag, "Last-Modified": "Wed, 01 May 2024 08:00:00 GMT", "Accept-Ranges": "bytes"}
    asked = re.fullmatch(r"bytes=(\d*)-(\d*)", range_header)
    if not asked:
        return 200, memoryview(data), headers
    first, last = asked.groups()
    start = int(first) if first else max(0, len(data) - int(last))
    end = min(int(last) + 1, len(data)) if first and last else len(data)
    headers["Content-Range"] = f"bytes {start}-{end - 1}/{len(data)}"
    return 206, memoryview(data)[start:end], headers


class Handler(StreamRequestHandler):
    """Parses HTTP itself, because the CPU time of `http.server` would limit loads of small files."""

    disable_nagle_algorithm = True
    server: SlowS3

    def handle(self) -> None:
        while line := self.rfile.readline():
            self.command, self.path, _ = line.decode().split()
            self.headers: dict[str, str] = {}
            while header := self.rfile.readline().decode().strip():
                name, _, value = header.partition(":")
                self.headers[name.lower()] = value.strip()
            if "expect" in self.headers:
                self.wfile.write(b"HTTP/1.1 100 Continue\r\n\r\n")
            self.serve()

    def serve(self) -> None:
        url = urlsplit(self.path)
        key = unquote(url.path).removeprefix(f"/{BUCKET}").removeprefix("/")
        query = dict(parse_qsl(url.query, keep_blank_values=True))
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        self.responds_at = time.monotonic() + self.server.latency_seconds + len(body) / self.server.bytes_per_second
        if self.command not in ("GET", "HEAD"):
            self.server.requests.append("PUT")
            self.write(key, query, body)
        elif key:
            self.server.requests.append("GET")
            self.read(key)
        else:
            self.server.requests.append("LIST")
            self.list_objects(query)

    def respond(self, status: int, body: str | memoryview = "", headers: dict[str, str] | None = None) -> None:
        data = memoryview(body.encode()) if isinstance(body, str) else body
        fields = "".join(f"{name}: {value}\r\n" for name, value in (headers or {}).items())
        head = f"HTTP/1.1 {status} {HTTPStatus(status).phrase}\r\nContent-Length: {len(data)}\r\n{fields}\r\n".encode()
        if self.command == "HEAD":
            data = data[:0]
        for start, end in itertools.pairwise([0, *range(FIRST_CHUNK_BYTES, len(data), CHUNK_BYTES), len(data)]):
            time.sleep(max(0, self.responds_at + end / self.server.bytes_per_second - time.monotonic()))
            self.wfile.write(data[start:end] if start else head + data[:end])

    def read(self, key: str) -> None:
        data = self.server.objects.get(key)
        if data is None:
            return self.respond(404, element("Error", Code="NoSuchKey"))
        return self.respond(*read_object(data, self.server.etag(data), self.headers.get("range", "")))

    def list_objects(self, query: dict[str, str]) -> None:
        prefix, delimiter = query.get("prefix", ""), query.get("delimiter")
        after = query.get("continuation-token") or query.get("start-after", "")
        objects = self.server.objects.copy()
        names = [key for key in objects if key.startswith(prefix)]
        directories = set()
        if delimiter:
            ends = [(key, key.find(delimiter, len(prefix))) for key in names]
            directories = {key[: end + 1] for key, end in ends if end >= 0}
            names = [*directories, *(key for key, end in ends if end < 0)]
        names = sorted(name for name in names if name > after)
        page = names[: int(query.get("max-keys", KEYS_PER_PAGE))][:KEYS_PER_PAGE]
        paging = (
            {"IsTruncated": "true", "NextContinuationToken": page[-1]} if page != names else {"IsTruncated": "false"}
        )
        entries = [
            element("CommonPrefixes", Prefix=name)
            if name in directories
            else listed_object(name, objects[name], self.server.etag(objects[name]))
            for name in page
        ]
        self.respond(200, element("ListBucketResult", *entries, KeyCount=len(page), **paging))

    def write(self, key: str, query: dict[str, str], body: bytes) -> None:
        objects, uploads = self.server.objects, self.server.uploads
        if "uploads" in query:
            upload = str(next(self.server.upload_ids))
            uploads[upload] = {}
            self.respond(200, element("InitiateMultipartUploadResult", Bucket=BUCKET, Key=key, UploadId=upload))
        elif "partNumber" in query:
            uploads[query["uploadId"]][int(query["partNumber"])] = body
            self.respond(200, headers={"ETag": self.server.etag(body)})
        elif self.command == "DELETE":
            (uploads if "uploadId" in query else objects).pop(query.get("uploadId", key), None)
            self.respond(204)
        elif "uploadId" in query:
            objects[key] = b"".join(part for _, part in sorted(uploads.pop(query["uploadId"]).items()))
            self.respond(200, element("CompleteMultipartUploadResult", Key=key, ETag=self.server.etag(objects[key])))
        elif "delete" in query:
            keys = [unescape(name) for name in re.findall("<Key>(.*?)</Key>", body.decode())]
            for name in keys:
                objects.pop(name, None)
            self.respond(200, element("DeleteResult", *(element("Deleted", Key=name) for name in keys)))
        elif self.headers.get("if-none-match") == "*" and key in objects:
            self.respond(412, element("Error", Code="PreconditionFailed"))
        else:
            objects[key] = body
            self.respond(200, headers={"ETag": self.server.etag(body)})
