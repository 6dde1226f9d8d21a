"""How fast files are loaded from S3 to S3, beside other engines, and with how many requests.

    export STEVEDORE_BIN=target/release/stevedore
    integration-tests/python/run module benchmarks.store_benchmark --peers chdb duckdb polars

It loads the sets of load_benchmark.py. The store is slow_s3.py, in this process. DuckDB's httpfs extension
must be installed, by DuckDB or from PyPI. The output is a Markdown table of median seconds and the last run's requests.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet

from benchmarks.store_peers import KEY, PEERS, REGION, SECRET
from load_benchmark import (
    CACHE,
    PEER_NAMES,
    QUICK_HELP,
    SETS,
    contenders,
    create_table,
    extension_of,
    prepare,
    print_header,
    print_row,
)
from load_peers import COLUMNS
from stevedore_server import Server, run
from support.mocks.slow_s3 import BUCKET, SlowS3, slow_s3

LOADS = ["csv", "parquet", "small", "small-parquet"]


@dataclass
class Result:
    seconds: float
    requests: Counter[str]


def environment(store: SlowS3) -> dict[str, str]:
    keys = {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_REGION": REGION}
    endpoints = dict.fromkeys(["AWS_ENDPOINT_URL", "AWS_EC2_METADATA_SERVICE_ENDPOINT"], store.endpoint)
    return keys | endpoints | {"AWS_EC2_METADATA_DISABLED": "true"}


def load(store: SlowS3, name: str, home: Path) -> tuple[float, Counter[str]]:
    warehouse = [f"--warehouse=s3://{BUCKET}/out"]
    server = Server(home / "data", allow_private_network=True, arguments=warehouse, environment=environment(store))
    with server, server.connect() as connection:
        run(connection, create_table("t", COLUMNS))
        keys = f"ACCESS_KEY_ID = '{KEY}' SECRET_ACCESS_KEY = '{SECRET}' REGION = '{REGION}'"
        location = f"URL = 's3://{BUCKET}/in/' CONNECTION = (ENDPOINT_URL = '{store.endpoint}' {keys})"
        run(connection, f"CREATE STAGE s {location} FILE_FORMAT = {SETS[name][3]}")
        store.take_counts()
        started = time.monotonic()
        run(connection, "COPY INTO t FROM @s")
        return time.monotonic() - started, store.take_counts()


def load_by_peer(store: SlowS3, name: str, home: Path, peer: str, python: str) -> tuple[float, Counter[str]]:
    script = Path(__file__).resolve().with_name("store_peers.py")
    command = [os.path.abspath(python), str(script), peer, store.endpoint, extension_of(name), json.dumps(COLUMNS)]
    store.take_counts()
    variables = os.environ | environment(store) | {"PYTHONPATH": str(script.parents[1])}
    output = subprocess.check_output(command, cwd=home, env=variables, text=True)
    return float(output), store.take_counts()


def measure(store: SlowS3, name: str, engine: str, python: str) -> Result:
    with tempfile.TemporaryDirectory() as home:
        if engine in PEERS:
            seconds, requests = load_by_peer(store, name, Path(home), engine, python)
        else:
            seconds, requests = load(store, name, Path(home))
    written = {key: store.objects.pop(key) for key in list(store.objects) if key.startswith("out/")}
    files = [data for key, data in written.items() if key.endswith(".parquet")]
    rows = sum(pyarrow.parquet.read_metadata(pa.BufferReader(data)).num_rows for data in files)
    if rows != SETS[name][0] * SETS[name][1]:
        raise SystemExit(f"{engine} wrote {rows} rows of {name}")
    return Result(seconds, requests)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("sets", nargs="*", default=LOADS, help=f"any of {', '.join(LOADS)}; all by default")
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--quick", action="store_true", help=QUICK_HELP)
    parser.add_argument("--latency-ms", type=float, default=30, help="per request")
    parser.add_argument("--megabytes-per-second", type=float, default=80, help="per connection")
    parser.add_argument("--peers", nargs="+", choices=list(PEERS), default=[])
    parser.add_argument("--peers-python", default=sys.executable, help="the Python that has the peers")
    arguments = parser.parse_args()
    print_header("Load", "Stevedore", *(PEER_NAMES[peer] for peer in arguments.peers), "Speedup")
    for name in arguments.sets:
        with slow_s3(arguments.latency_ms / 1e3, arguments.megabytes_per_second * 1e6) as store:
            store.objects |= {f"in/{path.name}": path.read_bytes() for path in prepare(CACHE, name).iterdir()}
            results: dict[str, list[Result]] = {engine: [] for engine in ["stevedore", *arguments.peers]}
            peers = arguments.peers
            for _ in range(arguments.runs):
                for engine in ["stevedore", *peers]:
                    results[engine].append(measure(store, name, engine, arguments.peers_python))
                if arguments.quick:
                    peers = contenders({peer: results[peer][0].seconds for peer in peers})
        seconds = {engine: statistics.median(result.seconds for result in runs) for engine, runs in results.items()}
        cells = [f"{seconds[engine]:.2f} ({runs[-1].requests.total():,})" for engine, runs in results.items()]
        ours, *theirs = seconds.values()
        print_row(name, *cells, f"{min(theirs) / ours:.1f}" if theirs else "")


if __name__ == "__main__":
    main()
