"""One in-memory SQS queue with long polls and a visibility timeout. It does not check signatures.

moto delivers too few messages a second for a soak test or a benchmark.
"""

import itertools
import json
import time
from collections import deque
from urllib.parse import quote_plus

from support.mocks.fast_http import FastServer, Reply, Response

# A long poll ends early, so that those of killed receivers do not linger.
WAIT_SECONDS = 1
TICK_SECONDS = 0.2


def object_created(bucket: str, key: str) -> str:
    """The message that S3 sends for an upload."""
    s3 = {"bucket": {"name": bucket}, "object": {"key": quote_plus(key)}}
    return json.dumps({"Records": [{"eventSource": "aws:s3", "eventName": "ObjectCreated:Put", "s3": s3}]})


def success(**result: object) -> Response:
    return 200, {"content-type": "application/x-amz-json-1.0"}, json.dumps(result).encode()


class FakeSqs(FastServer):
    def __init__(self, visibility_seconds: float = 30) -> None:
        super().__init__()
        self.url = f"{self.endpoint}/123456789012/events"
        self.visibility_seconds = visibility_seconds
        self.visible: deque[str] = deque()
        # By receipt handle: when the message becomes visible again, and its body. Oldest first.
        self.in_flight: dict[str, tuple[float, str]] = {}
        self.handles = itertools.count()
        # The waiting polls: their deadlines and message limits.
        self.polls: deque[tuple[float, int, Reply]] = deque()
        self.sent = self.deleted = 0
        self.loop.call_soon(self.tick)

    def send(self, bodies: list[str]) -> None:
        self.sent += len(bodies)
        self.visible.extend(bodies)
        self.loop.call_soon_threadsafe(self.answer_polls)

    def backlog(self) -> int:
        return self.sent - self.deleted

    def handle(self, target: str, headers: dict[str, str], body: bytes, reply: Reply) -> None:
        request = json.loads(body)
        match headers["x-amz-target"].removeprefix("AmazonSQS."):
            case "ReceiveMessage":
                self.polls.append((time.monotonic() + WAIT_SECONDS, request["MaxNumberOfMessages"], reply))
                self.answer_polls()
            case "DeleteMessageBatch":
                for entry in request["Entries"]:
                    self.deleted += self.in_flight.pop(entry["ReceiptHandle"], None) is not None
                reply(success(Successful=[{"Id": entry["Id"]} for entry in request["Entries"]]))
            case _:
                reply((400, {}, b'{"__type": "com.amazonaws.sqs#UnsupportedOperation"}'))

    def tick(self) -> None:
        now = time.monotonic()
        expired = list(itertools.takewhile(lambda handle: self.in_flight[handle][0] <= now, self.in_flight))
        self.visible.extend(self.in_flight.pop(handle)[1] for handle in expired)
        self.answer_polls()
        self.loop.call_later(TICK_SECONDS, self.tick)

    def answer_polls(self) -> None:
        now = time.monotonic()
        while self.polls and (self.visible or self.polls[0][0] <= now):
            _, limit, reply = self.polls.popleft()
            messages = []
            while self.visible and len(messages) < limit:
                handle, body = str(next(self.handles)), self.visible.popleft()
                self.in_flight[handle] = (now + self.visibility_seconds, body)
                messages.append({"MessageId": handle, "ReceiptHandle": handle, "Body": body})
            reply(success(Messages=messages) if messages else success())
