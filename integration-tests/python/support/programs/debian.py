"""Installs Debian packages on first use, so that only the tests that need a database server install one."""

import os
import shutil
import subprocess


def require_program(program: str, package: str) -> None:
    """Installs the package if the program is missing. Fails unless that is possible, which takes root and apt-get."""
    if shutil.which(program):
        return
    if os.geteuid() != 0 or not shutil.which("apt-get"):
        raise RuntimeError(f"no {program}: install it (on Debian: apt-get install {package})")
    # One unreachable source fails the update, although another may have the package.
    subprocess.run(["apt-get", "-qq", "update"], check=False)
    install = ["apt-get", "-qq", "install", "--no-install-recommends", "--no-remove", package]
    subprocess.run(install, env=os.environ | {"DEBIAN_FRONTEND": "noninteractive"}, check=True)
