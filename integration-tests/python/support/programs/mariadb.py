"""MariaDB on a Unix socket in a temporary directory."""

import contextlib
import getpass
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from support.coordinator_cluster import wait_for
from support.programs.debian import require_program


@contextlib.contextmanager
def mariadb() -> Iterator[list[str]]:
    """Starts a new server without accounts, and yields the command of its client."""
    # Only root has /usr/sbin on PATH.
    program = shutil.which("mariadbd") or "/usr/sbin/mariadbd"
    # The core packages start no service.
    require_program(program, "mariadb-server-core")
    require_program("mariadb", "mariadb-client-core")
    # pytest's directories are too long for the path of a socket.
    with tempfile.TemporaryDirectory() as folder:
        socket = Path(folder, "socket")
        server = [program, "--no-defaults", f"--datadir={folder}", f"--socket={socket}", f"--user={getpass.getuser()}"]
        server += ["--skip-networking", "--skip-grant-tables", "--character-set-server=utf8mb4"]
        client = ["mariadb", "--no-defaults", f"--socket={socket}", "--default-character-set=utf8mb4"]
        with subprocess.Popen(server) as process:

            def is_ready() -> bool:
                assert process.poll() is None, "MariaDB has stopped"
                return subprocess.run([*client, "--execute=SELECT 1"], capture_output=True).returncode == 0

            try:
                wait_for(is_ready)
                yield client
            finally:
                process.kill()
