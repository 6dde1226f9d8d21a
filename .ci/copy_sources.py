"""Mirrors the checkout in a directory. Unchanged files keep their times, so Cargo rebuilds only what has changed."""

import os
import shutil
import subprocess
import sys
from pathlib import Path


def mirror(destination: Path) -> None:
    listing = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"])
    listed = [Path(os.fsdecode(name)) for name in listing.split(b"\0")]
    links = {path for path in listed if path.is_symlink()}
    files = {path for path in listed if path.is_file()} - links
    # In reverse order, a directory follows its contents.
    for path in sorted(destination.rglob("*"), reverse=True):
        if path.is_dir() and not path.is_symlink():
            if not any(path.iterdir()):
                path.rmdir()
        elif path.is_symlink() or path.relative_to(destination) not in files:
            path.unlink()
    for file in files:
        copy = destination / file
        if not copy.exists() or copy.read_bytes() != file.read_bytes():
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, copy)
        shutil.copymode(file, copy)
    for link in links:
        (destination / link).parent.mkdir(parents=True, exist_ok=True)
        (destination / link).symlink_to(link.readlink())


if __name__ == "__main__":
    mirror(Path(sys.argv[1]))
