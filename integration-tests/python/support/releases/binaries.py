"""Unpacks the binary and the Python module of the latest release.

STEVEDORE_RELEASES   the directory of the archives (default: ../shared/released)
STEVEDORE_CHECKOUT   a Git checkout with the releases' commits (default: this one)
"""

import lzma
import os
import subprocess
from pathlib import Path

from support.suites import ROOT

# The commit of each version, oldest first.
COMMITS = dict(line.split() for line in (ROOT / ".ci/releases").read_text().splitlines())
LATEST = list(COMMITS)[-1]


def unpack_binary(version: str, directory: Path) -> Path:
    archives = Path(os.environ.get("STEVEDORE_RELEASES", ROOT.parent / "shared/released"))
    program = directory / "stevedore"
    program.write_bytes(lzma.decompress((archives / f"stevedore-{COMMITS[version]}.xz").read_bytes()))
    program.chmod(0o755)
    return program


def unpack_module(version: str, directory: Path) -> Path | None:
    """Returns the directory for PYTHONPATH, or None in a checkout without that history."""
    command = ["git", "archive", COMMITS[version], "python"]
    archive = subprocess.run(command, cwd=os.environ.get("STEVEDORE_CHECKOUT", ROOT), stdout=subprocess.PIPE)
    if archive.returncode != 0:
        return None
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=directory, check=True)
    return directory / "python"
