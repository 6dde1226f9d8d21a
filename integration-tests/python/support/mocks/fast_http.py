"""A minimal HTTP server on a loopback port, for fakes that share the CPU with the program that is measured.

One thread serves all connections. It supports only what Stevedore's clients send: HTTP/1.1 without pipelining,
lowercase header names, and bodies with a Content-Length.
"""

import asyncio
import socket
import threading
from collections.abc import Callable
from typing import TypeVar

Response = tuple[int, dict[str, str], bytes]
Reply = Callable[[Response], None]
Self = TypeVar("Self", bound="FastServer")


class FastServer:
    """Runs from entering a `with` block until leaving it."""

    def __init__(self) -> None:
        self.socket = socket.create_server(("127.0.0.1", 0))
        self.endpoint = f"http://127.0.0.1:{self.socket.getsockname()[1]}"
        self.loop = asyncio.new_event_loop()
        self.thread = threading.Thread(target=self.loop.run_forever, daemon=True)

    def __enter__(self: Self) -> Self:
        self.loop.run_until_complete(self.loop.create_server(lambda: Connection(self), sock=self.socket, backlog=1_024))
        self.thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join()
        self.loop.close()
        self.socket.close()

    def handle(self, target: str, headers: dict[str, str], body: bytes, reply: Reply) -> None:
        """Calls `reply` once on the server's thread, now or later."""
        raise NotImplementedError


class Connection(asyncio.BufferedProtocol):
    def __init__(self, server: FastServer) -> None:
        self.server = server
        self.buffer, self.received, self.method = bytearray(1 << 14), b"", ""

    def connection_made(self, transport: asyncio.Transport) -> None:
        self.transport = transport
        transport.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def get_buffer(self, _: int) -> bytearray:
        return self.buffer

    def buffer_updated(self, length: int) -> None:
        self.received += self.buffer[:length]
        head, separator, body = self.received.partition(b"\r\n\r\n")
        if not separator:
            return
        first, *fields = head.decode().split("\r\n")
        headers = dict(field.split(": ", 1) for field in fields)
        if len(body) == int(headers.get("content-length", 0)):
            self.received = b""
            self.method, target, _ = first.split(" ")
            self.server.handle(target, headers, body, self.reply)

    def reply(self, response: Response) -> None:
        status, headers, body = response
        fields = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        head = f"HTTP/1.1 {status} \r\ncontent-length: {len(body)}\r\n{fields}\r\n".encode()
        self.transport.write(head if self.method == "HEAD" else head + body)
