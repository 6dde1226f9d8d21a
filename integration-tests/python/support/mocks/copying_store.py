"""A bucket in memory, with the habits of real ones: KMS keys, placeholder ETags and asynchronous copies."""

import hashlib
import re
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from email.utils import formatdate
from urllib.parse import unquote, urlsplit

from .cloud_mocks import Request, Response, error

KEPT_BY_S3 = ("x-amz-server-side-encryption", "x-amz-storage-class")
COPY_STATUS = "x-ms-copy-status"


@dataclass
class Blob:
    content: bytes
    headers: dict[str, str] = field(default_factory=dict)
    etag: str = ""
    modified: float = field(default_factory=lambda: time.time() - 3600)
    # What a pending copy becomes once its status has been asked for twice.
    outcome: "Blob | None" = None
    polls: int = 0

    def __post_init__(self) -> None:
        self.etag = self.etag or hashlib.md5(self.content).hexdigest()


class CopyingStore:
    """Serves the bucket `b` of S3 and of Azure. `rule` may answer a request first."""

    def __init__(self) -> None:
        self.blobs: dict[str, Blob] = {}
        self.rule: Callable[[Request], Response | None] = lambda _: None
        self.failing_copies = 0
        self.lock = threading.Lock()

    def contents(self) -> dict[str, bytes]:
        return {name: blob.content for name, blob in self.blobs.items()}

    def __call__(self, request: Request) -> Response:
        with self.lock:
            return self.rule(request) or self.respond(request)

    def respond(self, request: Request) -> Response:
        if not (name := request.path.partition("/b/")[2]):
            return self.listing(request.query)
        if request.method == "PUT":
            return self.copy(request, name)
        if not (blob := self.blobs.get(name)):
            return error(404, "NoSuchKey")
        if request.method == "DELETE":
            del self.blobs[name]
            return 202, {}, b""
        blob.polls += 1
        if blob.outcome and blob.polls > 2:
            blob = self.blobs[name] = blob.outcome
        size = len(blob.content)
        headers = blob.headers | {"etag": f'"{blob.etag}"', "last-modified": formatdate(blob.modified, usegmt=True)}
        if part := re.fullmatch(r"bytes=(\d+)-(\d*)", request.headers.get("range", "")):
            first, last = int(part[1]), min(int(part[2] or size), size - 1)
            return 206, headers | {"content-range": f"bytes {first}-{last}/{size}"}, blob.content[first : last + 1]
        return 200, headers | {"content-length": str(size)}, blob.content

    def copy(self, request: Request, name: str) -> Response:
        url = request.headers["x-ms-copy-source"] or request.headers["x-amz-copy-source"]
        source = self.blobs[unquote(urlsplit(url).path).partition("b/")[2]]
        if "x-amz-copy-source" in request.headers:
            stated = {key.lower(): value for key, value in request.headers.items()}
            kept = {key: value for key, value in stated.items() if key.startswith(KEPT_BY_S3)}
            self.blobs[name] = copy = Blob(source.content, kept, modified=time.time())
            return 200, {}, f'<CopyObjectResult><ETag>"{copy.etag}"</ETag></CopyObjectResult>'.encode()
        # Like a page blob, the target has its full size from the start.
        zeros = bytes(len(source.content))
        self.failing_copies -= 1
        content, status = (zeros, "failed") if self.failing_copies >= 0 else (source.content, "success")
        outcome = Blob(content, {COPY_STATUS: status}, modified=time.time())
        self.blobs[name] = Blob(zeros, {COPY_STATUS: "pending"}, outcome=outcome)
        return 202, {COPY_STATUS: "pending"}, b""

    def listing(self, query: dict[str, str]) -> Response:
        prefix, start = query.get("prefix", ""), query.get("startFrom", query.get("start-after", ""))
        blobs = sorted((name, blob) for name, blob in self.blobs.items() if name.startswith(prefix) and name > start)
        if query.get("comp") == "list":
            entries = "".join(
                f"<Blob><Name>{name}</Name><Properties><Content-Length>{len(blob.content)}</Content-Length>"
                f"<Last-Modified>{formatdate(blob.modified, usegmt=True)}</Last-Modified><Etag>{blob.etag}</Etag>"
                "<Content-Type>text/csv</Content-Type></Properties></Blob>"
                for name, blob in blobs
            )
            return 200, {}, f"<EnumerationResults><Blobs>{entries}</Blobs></EnumerationResults>".encode()
        entries = "".join(
            f'<Contents><Key>{name}</Key><Size>{len(blob.content)}</Size><ETag>"{blob.etag}"</ETag><LastModified>'
            f"{time.strftime('%Y-%m-%dT%H:%M:%SZ', time.gmtime(blob.modified))}</LastModified></Contents>"
            for name, blob in blobs
        )
        return 200, {}, f"<ListBucketResult>{entries}</ListBucketResult>".encode()
