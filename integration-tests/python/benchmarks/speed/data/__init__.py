"""Generates the benchmark's files into the cache, once for each scale."""

import shutil
import sys
from collections.abc import Callable
from pathlib import Path

from benchmarks.speed.data.synthetic import Target
from load_benchmark import CACHE

Dataset = Callable[[Target], None]


def ensure_generated(dataset: Dataset, scale: float, peers_python: str) -> Path:
    """Returns the dataset's directory, with its files in the page cache so that the first engine is not slower."""
    directory = CACHE / "speed" / f"scale-{scale:g}" / dataset.__name__
    if not directory.exists():
        print(f"generating {directory}", file=sys.stderr)
        unfinished = directory.with_suffix(".partial")
        shutil.rmtree(unfinished, ignore_errors=True)
        unfinished.mkdir(parents=True)
        dataset(Target(unfinished, scale, peers_python))
        unfinished.rename(directory)
    for file in files_in(directory):
        file.read_bytes()
    return directory


def files_in(directory: Path) -> list[Path]:
    return [path for path in directory.rglob("*") if path.is_file()]
