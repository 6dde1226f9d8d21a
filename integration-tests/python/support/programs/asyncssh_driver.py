"""An SFTP server for what an unprivileged OpenSSH cannot do: passwords, several users, short reads and races.

Each user sees a subdirectory of `files`. The file `password` has the valid password. Every attempt is logged.
"""

import asyncio
import sys
from pathlib import Path

import asyncssh

DIRECTORY = Path(sys.argv[1])
PORT = int(sys.argv[2])
MAX_READ_BYTES = 10_000


class Accounts(asyncssh.SSHServer):
    def begin_auth(self, username: str) -> bool:
        self.is_interactive = username == "interactive"
        return True

    def password_auth_supported(self) -> bool:
        return not self.is_interactive

    def kbdint_auth_supported(self) -> bool:
        return True

    def validate_password(self, username: str, password: str) -> bool:
        is_valid = password == (DIRECTORY / "password").read_text()
        print("Accepted password" if is_valid else "Failed password", flush=True)
        return is_valid

    def get_kbdint_challenge(self, *_: str) -> tuple[str, str, str, list[tuple[str, bool]]]:
        return "", "", "", [("Password:", False)]

    def validate_kbdint_response(self, username: str, responses: list[str]) -> bool:
        return self.validate_password(username, responses[0])


class Files(asyncssh.SFTPServer):
    def __init__(self, channel: asyncssh.SSHServerChannel) -> None:
        super().__init__(channel, chroot=bytes(DIRECTORY / "files" / channel.get_extra_info("username")))

    def read(self, file: object, offset: int, size: int) -> bytes:
        return super().read(file, offset, min(size, MAX_READ_BYTES))

    def rename(self, old: bytes, new: bytes) -> None:
        """The file `late-delivery` replaces the next file that is renamed, at the last moment."""
        if (late := DIRECTORY / "late-delivery").exists():
            late.rename(self.map_path(old).decode())
        super().rename(old, new)


async def serve() -> None:
    keys = [DIRECTORY / "host_ed25519"]
    await asyncssh.listen("127.0.0.1", PORT, server_factory=Accounts, server_host_keys=keys, sftp_factory=Files)
    print("Server listening", flush=True)
    await asyncio.Event().wait()


asyncio.run(serve())
