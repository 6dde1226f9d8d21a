"""The speed of COPY INTO, `stevedore load` and the feeds of `stevedore init`, beside other engines.

    python -m venv peers && peers/bin/pip install chdb deltalake duckdb fastexcel lxml pandas polars pyarrow xlsxwriter
    export STEVEDORE_BIN=target/release/stevedore
    integration-tests/python/run module benchmarks.speed --peers-python peers/bin/python

The files are generated once, in STEVEDORE_BENCHMARK_DIR (default: ~/.cache/stevedore-benchmark). The engines take
turns, each run in a new process, and their first runs must produce the same rows. A peer whose first run takes a
quarter longer than the fastest peer's is not repeated. Starting an engine is timed only in the cold starts.

Peers infer the types where Stevedore does, and are given them otherwise. For snapshots and changes, DuckDB runs MERGE
on a database file. For OPTIMIZE, unloads and queries, peers read the Parquet files from which the table was loaded.

Seconds are medians. `MB written` is the kernel's count, with temporary files (0 on tmpfs). Memory is the peak resident
size of the server, or of the command in a cold start. The exit status is 1 if a load failed.
"""

import argparse
import os
import shutil
import sys

from benchmarks.speed import report
from benchmarks.speed.comparison import compare, list_engines
from benchmarks.speed.data import ensure_generated
from benchmarks.speed.loads import LOADS, STEPS, Load
from load_benchmark import print_header, print_row


def parse_arguments() -> argparse.Namespace:
    names = [*LOADS, *STEPS]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("loads", nargs="*", default=names, metavar="LOAD", help=f"default: {' '.join(names)}")
    parser.add_argument("--runs", type=int, default=3, help="repetitions of each load (default: 3)")
    parser.add_argument("--scale", type=float, default=1, help="multiplies the number of rows (default: 1)")
    parser.add_argument("--peers-python", default=sys.executable, metavar="PATH", help="default: this Python")
    arguments = parser.parse_args()
    for name in arguments.loads:
        if name not in names:
            parser.error(f"unknown load '{name}'; choose from {', '.join(names)}")
    if arguments.runs < 1 or arguments.scale <= 0:
        parser.error("--runs and --scale must be positive")
    peers_python = shutil.which(arguments.peers_python)
    if peers_python is None:
        parser.error(f"--peers-python not found: '{arguments.peers_python}'")
    # Peers start in another directory. Resolving the link would leave their virtual environment.
    arguments.peers_python = os.path.abspath(peers_python)
    return arguments


def run_load(load: Load, arguments: argparse.Namespace) -> float:
    """Prints the load's row, and returns its ratio."""
    source = ensure_generated(load.dataset, arguments.scale, arguments.peers_python)
    results = compare(list_engines(load, source, arguments.peers_python), source, load.compared, arguments.runs)
    print_row(*report.format_cells(load, source, results))
    return report.speed_ratio(results)


def run_group(title: str, group: dict[str, Load], arguments: argparse.Namespace) -> list[str]:
    """Prints a table of the selected loads, and returns the names of those that failed."""
    names = [name for name in arguments.loads if name in group]
    if not names:
        return []
    ratios = []
    failures = []
    print_header(title, *report.TITLES)
    for name in names:
        try:
            ratios.append(run_load(group[name], arguments))
        except Exception as error:
            failures.append(name)
            print_row(group[name].description, "failed", *[""] * (len(report.TITLES) - 1))
            print(f"{name} failed: {error!r}", file=sys.stderr)
    if ratios:
        print(f"\n{report.format_mean(ratios)}\n", flush=True)
    return failures


def main() -> None:
    arguments = parse_arguments()
    failures = run_group("Load", LOADS, arguments) + run_group("Step", STEPS, arguments)
    if failures:
        sys.exit(f"failed: {', '.join(failures)}")


if __name__ == "__main__":
    main()
