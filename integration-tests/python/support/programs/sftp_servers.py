"""SFTP servers on loopback, with generated keys. Clients reach them through a `TcpLink`."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from stevedore_server import free_port
from support.coordinator_cluster import wait_for
from support.mocks.tcp_link import TcpLink

INSTALLED = Path(os.environ.get("STEVEDORE_SFTP_SERVERS", Path.home() / ".cache/stevedore-sftp"))
OPENSSH = INSTALLED / "openssh"
# What the server runs as if the tests run as root.
UNPRIVILEGED_UID = 54321


class SftpServer:
    def __init__(self) -> None:
        assert OPENSSH.exists(), "no OpenSSH server: integration-tests/python/run installs it"
        # Other users cannot enter pytest's directories.
        self.directory = Path(tempfile.mkdtemp(prefix="stevedore-sftp-"))
        self.files = self.directory / "files"
        self.files.mkdir()
        self.port = free_port()
        self.link = TcpLink(self.port)
        self.endpoint = f"sftp://127.0.0.1:{self.link.port}"
        self.generate_key("host_ed25519")

    def generate_key(self, name: str, *options: str) -> Path:
        path = self.directory / name
        path.unlink(missing_ok=True)
        subprocess.run([OPENSSH / "bin/ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", path, *options], check=True)
        return path

    def fingerprint(self, name: str = "host_ed25519") -> str:
        command = [OPENSSH / "bin/ssh-keygen", "-l", "-f", self.directory / f"{name}.pub"]
        return subprocess.check_output(command, text=True).split()[1]

    def log(self) -> str:
        return (self.directory / "log").read_text()

    def spawn(self, command: list[str | Path], options: dict[str, Any]) -> None:
        with open(self.directory / "log", "wb") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, cwd=self.directory, **options)
        wait_for(lambda: "Server listening" in self.log() or self.process.poll() is not None)
        assert self.process.poll() is None, self.log()

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()
        self.link.cut()

    def close(self) -> None:
        self.stop()
        self.link.close()
        shutil.rmtree(self.directory)


class OpenSsh(SftpServer):
    """Runs without privileges, and so accepts no password. Its user exists only in its own passwd file."""

    def __init__(self) -> None:
        super().__init__()
        self.user = "vendor"
        self.uid = os.geteuid() or UNPRIVILEGED_UID
        self.gid = os.getegid() if os.geteuid() else UNPRIVILEGED_UID
        (self.directory / "passwd").write_text(f"{self.user}:x:{self.uid}:{self.gid}::{self.files}:/bin/sh\n")
        (self.directory / "group").write_text(f"{self.user}:x:{self.gid}:\n")
        self.url = f"{self.endpoint}{self.files}/"
        self.key = self.authorize("client")
        self.generate_key("host_ecdsa", "-t", "ecdsa")
        # The account may be unable to read the installation.
        for part in ("bin", "lib", "libexec"):
            shutil.copytree(OPENSSH / part, self.directory / part, symlinks=True)
        shutil.copy(INSTALLED / "nss_wrapper/lib/libnss_wrapper.so", self.directory / "lib")
        self.start()

    def authorize(self, name: str, *options: str) -> Path:
        key = self.generate_key(name, *options)
        with open(self.directory / "authorized_keys", "a") as authorized:
            authorized.write(key.with_suffix(".pub").read_text())
        return key

    def start(self, sftp_options: str = "") -> None:
        directory = self.directory
        (directory / "config").write_text(f"""
            ListenAddress 127.0.0.1:{self.port}
            HostKey {directory}/host_ed25519
            HostKey {directory}/host_ecdsa
            AuthorizedKeysFile {directory}/authorized_keys
            SshdSessionPath {directory}/libexec/sshd-session
            SshdAuthPath {directory}/libexec/sshd-auth
            PidFile none
            StrictModes no
            Subsystem sftp internal-sftp {sftp_options}
        """)
        environment = {
            "LD_PRELOAD": directory / "lib/libnss_wrapper.so",
            "NSS_WRAPPER_PASSWD": directory / "passwd",
            "NSS_WRAPPER_GROUP": directory / "group",
        }
        options: dict[str, Any] = {"env": environment}
        if os.geteuid() == 0:
            options |= {"user": self.uid, "group": self.gid, "extra_groups": []}
            for path in (directory, self.files, *directory.glob("host_*")):
                shutil.chown(path, self.uid)
        self.spawn([directory / "bin/sshd", "-D", "-e", "-f", directory / "config"], options)

    def options(self, **changed: object) -> str:
        """The options of a connection. `None` omits one."""
        usual = {"user": self.user, "private_key": self.key.read_text(), "host_key": self.fingerprint()}
        return " ".join(f"{name} = '{value}'" for name, value in (usual | changed).items() if value is not None)


class AsyncSsh(SftpServer):
    """See asyncssh_driver.py."""

    def __init__(self, *key_exchanges: str) -> None:
        super().__init__()
        self.url = f"{self.endpoint}/"
        self.key = self.generate_key("client")
        self.set_password("secret")
        driver = Path(__file__).with_name("asyncssh_driver.py")
        self.spawn([INSTALLED / "asyncssh/bin/python", driver, self.directory, str(self.port), *key_exchanges], {})

    def set_password(self, password: str) -> None:
        (self.directory / "password").write_text(password)

    def options(self, user: str = "acme", password: str = "secret") -> str:
        (self.files / user).mkdir(exist_ok=True)
        return f"USER = '{user}' PASSWORD = '{password}' HOST_KEY = '{self.fingerprint()}'"
