"""An SFTP server for what an unprivileged OpenSSH cannot do: passwords, several users, short reads and races.

Each user sees a subdirectory of `files`. The file `password` has the valid password. Every attempt is logged.
Further arguments are the only key exchanges that it offers. These users get the behaviour of other servers:

interactive          The password is the answer to a prompt.
password_then_key    The key `client` is required after the password.
copying              A rename changes the modification time, as on an object store.
extended             Files have extended attributes.
terse                A status has no text.
later_codes          A missing path, and a file named `locked.csv`, have status codes of later protocol versions.
"""

import asyncio
import os
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import asyncssh
from asyncssh import sftp
from asyncssh.packet import String, UInt32

DIRECTORY = Path(sys.argv[1])
PORT = int(sys.argv[2])
KEY_EXCHANGES = sys.argv[3:] or ()
MAX_READ_BYTES = 10_000
EXTENDED_ATTRIBUTES = [(b"owner@example.com", b"finance"), (b"digest@example.com", b"\xff\x00")]


class Accounts(asyncssh.SSHServer):
    def connection_made(self, connection: asyncssh.SSHServerConnection) -> None:
        self.connection = connection
        self.awaits_key = False

    def begin_auth(self, username: str) -> bool:
        self.is_interactive = username == "interactive"
        return True

    def password_auth_supported(self) -> bool:
        return not self.is_interactive and not self.awaits_key

    def kbdint_auth_supported(self) -> bool:
        return not self.awaits_key

    def public_key_auth_supported(self) -> bool:
        return self.awaits_key

    def validate_public_key(self, username: str, key: asyncssh.SSHKey) -> bool:
        return key == asyncssh.read_public_key(DIRECTORY / "client.pub")

    def validate_password(self, username: str, password: str) -> bool:
        is_valid = password == (DIRECTORY / "password").read_text()
        print("Accepted password" if is_valid else "Failed password", flush=True)
        if is_valid and username == "password_then_key":
            # This ends the attempt, so AsyncSSH ignores the result.
            self.awaits_key = True
            self.connection.send_userauth_failure(partial_success=True)
        return is_valid

    def get_kbdint_challenge(self, *_: str) -> tuple[str, str, str, list[tuple[str, bool]]]:
        return "", "", "", [("Password:", False)]

    def validate_kbdint_response(self, username: str, responses: list[str]) -> bool:
        return self.validate_password(username, responses[0])


class LaterStatus(asyncssh.SFTPError):
    """AsyncSSH would replace a code that the negotiated version lacks."""

    def encode(self, version: int) -> bytes:
        return UInt32(self.code) + String(self.reason) + String("")


class Files(asyncssh.SFTPServer):
    def __init__(self, channel: asyncssh.SSHServerChannel) -> None:
        self.user = channel.get_extra_info("username")
        super().__init__(channel, chroot=bytes(DIRECTORY / "files" / self.user))

    def with_extensions(self, attributes: asyncssh.SFTPAttrs) -> asyncssh.SFTPAttrs:
        if self.user == "extended":
            attributes.extended = EXTENDED_ATTRIBUTES
        return attributes

    def stat(self, path: bytes) -> asyncssh.SFTPAttrs:
        return self.with_extensions(asyncssh.SFTPAttrs.from_local(super().stat(path)))

    async def scandir(self, path: bytes) -> AsyncIterator[asyncssh.SFTPName]:
        async for entry in super().scandir(path):
            self.with_extensions(entry.attrs)
            yield entry

    def open(self, path: bytes, flags: int, attributes: asyncssh.SFTPAttrs) -> object:
        if self.user == "later_codes" and path.endswith(b"/locked.csv"):
            raise LaterStatus(asyncssh.FX_LOCK_CONFLICT, "in use")
        return super().open(path, flags, attributes)

    def read(self, file: object, offset: int, size: int) -> bytes:
        return super().read(file, offset, min(size, MAX_READ_BYTES))

    def rename(self, old: bytes, new: bytes) -> None:
        """The file `late-delivery` replaces the next file that is renamed, at the last moment."""
        if (late := DIRECTORY / "late-delivery").exists():
            late.rename(self.map_path(old).decode())
        super().rename(old, new)
        if self.user == "copying":
            os.utime(self.map_path(new))


class Replies(sftp.SFTPServerHandler):
    def send_packet(self, packet_type: int, packet_id: int | None, *parts: bytes) -> None:
        if packet_type == sftp.FXP_STATUS:
            request_id, status = parts
            code, text = status[:4], status[4:]
            if self._server.user == "terse":
                text = b""
            if self._server.user == "later_codes" and code == UInt32(asyncssh.FX_NO_SUCH_FILE):
                code = UInt32(asyncssh.FX_NO_SUCH_PATH)
            parts = (request_id, code, text)
        super().send_packet(packet_type, packet_id, *parts)


async def serve() -> None:
    # AsyncSSH has no option for this class.
    sftp.SFTPServerHandler = Replies
    keys = [DIRECTORY / "host_ed25519"]
    await asyncssh.listen(
        "127.0.0.1", PORT, server_factory=Accounts, server_host_keys=keys, sftp_factory=Files, kex_algs=KEY_EXCHANGES
    )
    print("Server listening", flush=True)
    await asyncio.Event().wait()


asyncio.run(serve())
