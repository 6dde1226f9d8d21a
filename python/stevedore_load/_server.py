"""Finds the bundled stevedore binary and runs servers with it in the background.

A data directory has one server at a time. The process that starts it locks `server.log` in that directory. The server
inherits the file as its standard error, so the lock is held while it runs. `server.address` contains its address.
A server that was started in another way, such as `stevedore local` in a terminal, locks `server.address` instead.
"""

import atexit
import contextlib
import fcntl
import os
import shutil
import socket
import subprocess
import time
import warnings
from importlib import metadata
from pathlib import Path
from urllib.parse import urlsplit

from ._errors import StevedoreError, of_program
from ._events import EVENTS_VARIABLE, read_events
from ._report import StevedoreWarning

_STARTS_WITHIN_SECONDS = 60.0
_STOPS_WITHIN_SECONDS = 30.0
_STALE_LABEL = "warning[stale_keyed_table]: "
# Stops the server when standard input closes, which happens however the parent process exits.
_KEEPER = '"$@" </dev/null & exec >/dev/null 2>&1; read -r _; kill "$!"; wait "$!"'


def program() -> Path:
    """The `stevedore` binary that this package installed, or else the one on PATH."""
    with contextlib.suppress(metadata.PackageNotFoundError):
        for file in metadata.files("stevedore-load") or ():
            if file.name == "stevedore":
                return Path(os.fspath(file.locate()))
    if found := shutil.which("stevedore"):
        return Path(found)
    raise StevedoreError("not_found", "the stevedore binary is missing", "reinstall the stevedore-load package")


def address_of(data_dir: Path) -> str:
    """Returns the address of the directory's server. If none is running, starts one that stops with this process."""
    data_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
    address = data_dir / "server.address"
    deadline = time.monotonic() + _STARTS_WITHIN_SECONDS
    while time.monotonic() < deadline:
        if found := _locked_address(address):
            return found
        with open(data_dir / "server.log", "ab") as log:
            try:
                fcntl.flock(log, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                pass
            else:
                return _start(data_dir, address, log.fileno())
        # Another process is starting, running or stopping a server.
        with contextlib.suppress(OSError):
            found = address.read_text()
            if answers(found):
                return found
        time.sleep(0.05)
    raise StevedoreError(
        "unavailable", f"the server for '{data_dir}' is unreachable", f"see {data_dir / 'server.log'}", retryable=True
    )


def _locked_address(address: Path) -> str | None:
    """Without the lock, the file is left from an earlier server or was copied, and may lead to other tables."""
    with contextlib.suppress(FileNotFoundError), address.open() as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            found = file.read()
            # A server that is stopping still has the lock.
            return found if answers(found) else None
    return None


def first_that_answers(addresses: str, scheme: str) -> str:
    """Picks the first reachable server in `scheme://a:8900,b:8900`. `scheme` applies if the address has none."""
    named, found, hosts = addresses.rpartition("://")
    each = [f"{named if found else scheme}://{host.strip()}" for host in hosts.split(",")]
    return each[0] if len(each) == 1 else next(filter(answers, each), each[0])


def answers(address: str) -> bool:
    url = urlsplit(address)
    with contextlib.suppress(OSError), socket.create_connection((url.hostname or "", url.port or 0), timeout=5):
        return True
    return False


def _start(data_dir: Path, address: Path, log: int) -> str:
    os.ftruncate(log, 0)
    any_port = "127.0.0.1:0"
    command: list[str | Path] = [program(), "local", "--data-dir", data_dir, "--listen", any_port, "--http", any_port]
    keeper = subprocess.Popen(
        ["/bin/sh", "-c", _KEEPER, "stevedore", *command],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=log,
        text=True,
        env=os.environ | {EVENTS_VARIABLE: "/dev/stdout"},
        # Ctrl-C is for this process, not for the server.
        start_new_session=True,
    )
    assert keeper.stdin and keeper.stdout
    with keeper.stdout as printed:
        event = next(read_events(printed), {})
    found: str = event.get("address", "")
    if not found:
        _stop(keeper)
        # Another server may have been starting on the directory.
        if other := _locked_address(address):
            return other
        raise of_program(event, (data_dir / "server.log").read_text(errors="replace"), "unavailable")
    atexit.register(_stop_at_exit, keeper, (data_dir / "server.log").absolute())
    written = address.with_suffix(".new")
    written.write_text(found)
    written.replace(address)
    return found


def _stop_at_exit(keeper: "subprocess.Popen[str]", log: Path) -> None:
    """The server first refreshes its keyed tables, and logs those that it could not."""
    _stop(keeper)
    with contextlib.suppress(OSError):
        for line in log.read_text(errors="replace").splitlines():
            if line.startswith(_STALE_LABEL):
                warnings.warn(f"stale_keyed_table: {line.removeprefix(_STALE_LABEL)}", StevedoreWarning, stacklevel=1)


def _stop(keeper: "subprocess.Popen[str]") -> None:
    """Also waits for the server to exit, because the next process may need the directory."""
    if keeper.stdin:
        keeper.stdin.close()
    with contextlib.suppress(subprocess.TimeoutExpired):
        keeper.wait(_STOPS_WITHIN_SECONDS)
