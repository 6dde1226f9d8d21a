"""An in-memory S3 bucket that clients can only list and read, at little CPU cost even with millions of objects.

It ignores signatures and listing delimiters, so keep the files of a stage in one directory.
"""

import bisect
import threading
import zlib
from collections import Counter
from urllib.parse import parse_qsl, unquote

from support.mocks.fast_http import FastServer, Reply, Response
from support.mocks.slow_s3 import BUCKET, KEYS_PER_PAGE, element, listed_object, read_object


def etag(data: bytes) -> str:
    return f'"{zlib.crc32(data):032x}"'


class FakeBucket(FastServer):
    def __init__(self) -> None:
        super().__init__()
        self.lock = threading.Lock()
        self.objects: dict[str, bytes] = {}
        self.sorted_keys: list[str] = []
        # The number of list requests, by prefix.
        self.listings: Counter[str] = Counter()
        # Access to these prefixes is forbidden.
        self.denied: set[str] = set()

    def put(self, key: str, data: bytes) -> None:
        with self.lock:
            self.objects[key] = data

    def handle(self, target: str, headers: dict[str, str], body: bytes, reply: Reply) -> None:
        reply(self.respond(target, headers))

    def respond(self, target: str, headers: dict[str, str]) -> Response:
        path, _, query = target.partition("?")
        key = unquote(path).removeprefix(f"/{BUCKET}").removeprefix("/")
        parameters = dict(parse_qsl(query))
        if parameters.get("prefix", key).startswith(tuple(self.denied)):
            return 403, {}, element("Error", Code="AccessDenied").encode()
        if not key:
            with self.lock:
                return 200, {}, self.list_objects(parameters).encode()
        if (data := self.objects.get(key)) is None:
            return 404, {}, element("Error", Code="NoSuchKey").encode()
        tag = etag(data)
        if headers.get("if-match", tag) != tag:
            return 412, {}, element("Error", Code="PreconditionFailed").encode()
        status, content, fields = read_object(data, tag, headers.get("range", ""))
        return status, fields, bytes(content)

    def list_objects(self, query: dict[str, str]) -> str:
        prefix, after = query.get("prefix", ""), query.get("continuation-token") or query.get("start-after", "")
        self.listings[prefix] += 1
        if len(self.sorted_keys) < len(self.objects):
            self.sorted_keys = sorted(self.objects)
        start = max(bisect.bisect_left(self.sorted_keys, prefix), bisect.bisect_right(self.sorted_keys, after))
        limit = min(int(query.get("max-keys", KEYS_PER_PAGE)), KEYS_PER_PAGE)
        keys = [key for key in self.sorted_keys[start : start + limit] if key.startswith(prefix)]
        entries = (listed_object(key, self.objects[key], etag(self.objects[key])) for key in keys)
        paging = {"IsTruncated": "true", "NextContinuationToken": keys[-1]} if len(keys) == limit else {}
        return element("ListBucketResult", *entries, **paging)
