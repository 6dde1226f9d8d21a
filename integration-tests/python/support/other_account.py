"""Reaches a loopback port as another operating-system account, through a relay that runs as `nobody`."""

import contextlib
import os
import pwd
import select
import socket
import socketserver
import subprocess
import sys
import threading
from collections.abc import Iterator


@contextlib.contextmanager
def as_nobody(port: int) -> Iterator[int]:
    """Yields the port that leads to `port`."""
    command = [*(["sudo", "-n"] if os.geteuid() else []), sys.executable, "-I", __file__, str(port)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as relay:
        assert relay.stdout and (line := relay.stdout.readline()), "this test needs root, or sudo without a password"
        yield int(line)


class Relay(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        with socket.socket() as target, contextlib.suppress(OSError):
            target.connect(("127.0.0.1", int(sys.argv[1])))
            other = {self.request: target, target: self.request}
            while data := (source := select.select(list(other), [], [])[0][0]).recv(1 << 16):
                other[source].sendall(data)


if __name__ == "__main__":
    os.setuid(pwd.getpwnam("nobody").pw_uid)
    server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay)
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, daemon=True).start()
    print(server.server_address[1], flush=True)
    sys.stdin.read()
