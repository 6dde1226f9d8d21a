"""Formats the results as Markdown."""

import statistics
from pathlib import Path

from benchmarks.speed.comparison import OURS, Results
from benchmarks.speed.data import files_in
from benchmarks.speed.loads import Load

TITLES = ["Stevedore, s", "Fastest peer, s", "Peer ÷ Stevedore", "MB written (DuckDB)", "Peak memory, MB"]


def median_seconds(results: Results, engine: str) -> float:
    return statistics.median(run.seconds for run in results[engine])


def fastest_peer(results: Results) -> str:
    return min((engine for engine in results if engine != OURS), key=lambda engine: median_seconds(results, engine))


def speed_ratio(results: Results) -> float:
    """Above 1 if Stevedore is faster than every peer."""
    return median_seconds(results, fastest_peer(results)) / median_seconds(results, OURS)


def format_seconds(results: Results, engine: str) -> str:
    seconds = median_seconds(results, engine)
    return f"{seconds:.3f}" if seconds < 0.1 else f"{seconds:.2f}"


def format_megabytes(size: float) -> str:
    return f"{size / 1e6:.1f}" if size < 10e6 else f"{size / 1e6:,.0f}"


def format_written(results: Results, engine: str) -> str:
    return format_megabytes(statistics.median(run.written_bytes for run in results[engine]))


def describe_load(load: Load, source: Path) -> str:
    files = files_in(source) if load.timed_files is None else (source / name for name in load.timed_files)
    size = sum(file.stat().st_size for file in files)
    return f"{load.description}, {format_megabytes(size)} MB" if size >= 50_000 else load.description


def format_cells(load: Load, source: Path, results: Results) -> list[str]:
    peer = fastest_peer(results)
    written = format_written(results, OURS)
    if "DuckDB" in results:
        written += f" ({format_written(results, 'DuckDB')})"
    return [
        describe_load(load, source),
        format_seconds(results, OURS),
        f"{peer} {format_seconds(results, peer)}",
        f"{speed_ratio(results):.2f}",
        written,
        format_megabytes(max(run.peak_bytes for run in results[OURS])),
    ]


def format_mean(ratios: list[float]) -> str:
    return f"The geometric mean of the {len(ratios)} ratios is {statistics.geometric_mean(ratios):.2f}."
