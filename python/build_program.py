"""Adds the stevedore binary to the wheel. Uses STEVEDORE_BIN if it is set, and builds the binary otherwise."""

import os
import re
import subprocess
import sysconfig
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


def platform(program: Path) -> str:
    """Returns the wheel's platform tag. On Linux, it names the newest glibc version that the binary requires."""
    system = os.uname()
    if system.sysname == "Darwin":
        # The oldest version that Rust supports on Apple silicon.
        return f"macosx_11_0_{system.machine}"
    asked = re.findall(rb"\0GLIBC_(\d+)\.(\d+)(?=[\0.])", program.read_bytes())
    major, minor = max((int(major), int(minor)) for major, minor in asked)
    return f"manylinux_{major}_{minor}_{sysconfig.get_platform().rpartition('-')[2]}"


class ProgramHook(BuildHookInterface[Any]):
    """Runs when a wheel is built."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        root = Path(self.root)
        program = Path(os.environ.get("STEVEDORE_BIN") or self.build(root))
        build_data["shared_scripts"] = {str(program): "stevedore"}
        build_data["pure_python"] = False
        build_data["tag"] = f"py3-none-{platform(program)}"

    def build(self, root: Path) -> Path:
        subprocess.run(["cargo", "build", "--release", "--locked"], cwd=root, check=True)
        built = Path(os.environ.get("CARGO_TARGET_DIR", root / "target")) / "release" / "stevedore"
        stripped = built.with_suffix(".stripped")
        subprocess.run(["strip", "-o", stripped, built], check=True)
        return stripped
