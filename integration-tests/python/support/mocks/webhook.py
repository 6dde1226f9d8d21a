"""A notification integration, and the server that receives its messages."""

import contextlib
import itertools
import json
from collections.abc import Iterator

from support.coordinator_cluster import wait_for
from support.mocks.cloud_mocks import Request, Response, serving
from support.pipe_fixture import Row, Sql

numbers = itertools.count(1)


class Webhook:
    def __init__(self) -> None:
        self.name = f"webhook_{next(numbers)}"
        self.option = f"ERROR_INTEGRATION = {self.name}"
        self.is_down = False
        self.failure: Response = 503, {}, b""
        self.attempts = 0
        self.accepted: list[Row] = []
        self.refused: list[Row] = []

    def respond(self, request: Request) -> Response:
        self.attempts += 1
        response, bodies = (self.failure, self.refused) if self.is_down else ((200, {}, b""), self.accepted)
        if (body := json.loads(request.body)) not in bodies:
            bodies.append(body)
        return response

    def types(self) -> list[str]:
        return [body["messageType"] for body in self.accepted]

    def details(self) -> list[Row]:
        """The items of all messages, each with its `messageType`."""
        return [item | {"messageType": body["messageType"]} for body in self.accepted for item in body["messages"]]

    def expect(self, kind: str, **fields: object) -> Row:
        """Waits for an item with these fields."""
        wanted = (fields | {"messageType": kind}).items()
        try:
            return wait_for(lambda: next((item for item in self.details() if wanted <= item.items()), None))
        except AssertionError as error:
            raise AssertionError(f"no {kind} with {fields} in {self.details()}") from error


@contextlib.contextmanager
def webhook(sql: Sql, options: str = "") -> Iterator[Webhook]:
    hook = Webhook()
    with serving(hook.respond) as server:
        address = f"TYPE = WEBHOOK ENABLED = TRUE WEBHOOK = (URL = '{server.url}')"
        sql(f"CREATE NOTIFICATION INTEGRATION {hook.name} {address} {options}")
        yield hook
        # The resolutions of its problems would find no server, and that would be a problem too.
        sql(f"ALTER NOTIFICATION INTEGRATION IF EXISTS {hook.name} SET ENABLED = FALSE")
