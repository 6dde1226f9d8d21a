"""A loopback TCP relay that counts connections, and can delay, hold or cut what the server sends."""

import contextlib
import math
import queue
import socket
import threading
import time


class TcpLink:
    def __init__(self, server_port: int) -> None:
        self.server_port = server_port
        self.latency_seconds = 0.0
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.clients: set[socket.socket] = set()
        self.connections = 0
        self.peak_connections = 0
        self.bytes_until_hold = math.inf
        threading.Thread(target=self._accept, daemon=True).start()

    def hold_after(self, count: int) -> None:
        self.bytes_until_hold = count

    def is_holding(self) -> bool:
        return self.bytes_until_hold <= 0

    def release(self) -> None:
        self.bytes_until_hold = math.inf

    def cut(self) -> None:
        for client in list(self.clients):
            with contextlib.suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)
        self.release()

    def close(self) -> None:
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()
        self.cut()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = self.listener.accept()
                self.clients.add(client)
                self.connections += 1
                self.peak_connections = max(self.peak_connections, sum(map(is_established, list(self.clients))))
                threading.Thread(target=self._relay, args=[client], daemon=True).start()

    def _relay(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), client, socket.create_connection(("127.0.0.1", self.server_port)) as server:
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            in_transit: queue.Queue[tuple[float, bytes]] = queue.Queue()
            threading.Thread(target=self._receive, args=[server, in_transit], daemon=True).start()
            threading.Thread(target=self._deliver, args=[client, in_transit], daemon=True).start()
            try:
                while data := client.recv(1 << 16):
                    server.sendall(data)
            finally:
                server.shutdown(socket.SHUT_RDWR)
        self.clients.discard(client)

    def _receive(self, server: socket.socket, in_transit: queue.Queue[tuple[float, bytes]]) -> None:
        with contextlib.suppress(OSError):
            while data := server.recv(1 << 18):
                in_transit.put((time.monotonic() + self.latency_seconds, data))
        in_transit.put((0, b""))

    def _deliver(self, client: socket.socket, in_transit: queue.Queue[tuple[float, bytes]]) -> None:
        with contextlib.suppress(OSError):
            for due, data in iter(in_transit.get, (0, b"")):
                time.sleep(max(0, due - time.monotonic()))
                while self.is_holding():
                    time.sleep(0.01)
                self.bytes_until_hold -= len(data)
                client.sendall(data)
            client.shutdown(socket.SHUT_RDWR)


def is_established(client: socket.socket) -> bool:
    """Asks the kernel, because the relay's thread may not have noticed the end yet."""
    try:
        return client.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) == b"\x01"
    except OSError:
        return False
