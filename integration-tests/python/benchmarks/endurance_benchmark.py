"""Runs the feeds that `stevedore init` writes against SeaweedFS, in real time, and prints the memory of each process.

    export STEVEDORE_BIN=target/release/stevedore
    integration-tests/python/run install
    integration-tests/python/run module benchmarks.endurance_benchmark --feeds 100 --minutes 40

The files and the warehouse are in SeaweedFS. Every fifth feed is a keyed table with the change files of AWS DMS, and
the others append. Each gets a file of 100 rows at a fixed interval. At the end, every table must have the right rows.
"""

import argparse
import os
import subprocess
import tempfile
import time
from datetime import datetime, timedelta
from pathlib import Path

import boto3
from botocore.client import BaseClient
from botocore.config import Config

from benchmarks.pipe_benchmark import cpu_seconds, memory_mb
from stevedore_server import binary
from support.coordinator_cluster import Cluster
from support.programs import seaweedfs

BUCKET = "lake"
KEYED_EVERY = 5
ROWS_PER_FILE = 100
# Of the rows in a change file. The others update the first keys.
NEW_KEYS_PER_FILE = 20
REPORT_SECONDS = 120
CATCH_UP_SECONDS = 900


def kind_of(feed: int) -> str:
    return "changes" if feed % KEYED_EVERY == 0 else "append"


def ids_in_file(feed: int, number: int) -> list[int]:
    if kind_of(feed) == "append" or number == 0:
        return list(range(number * ROWS_PER_FILE, (number + 1) * ROWS_PER_FILE))
    first_new = ROWS_PER_FILE + (number - 1) * NEW_KEYS_PER_FILE
    return [*range(ROWS_PER_FILE - NEW_KEYS_PER_FILE), *range(first_new, first_new + NEW_KEYS_PER_FILE)]


def deliver(s3: BaseClient, feed: int, number: int) -> None:
    written = datetime(2026, 3, 1) + timedelta(minutes=number)
    header, name = "id,file_number,amount", f"{written:%Y%m%d-%H%M%S000}"
    lines = [f"{row},{number},{row % 500}.25" for row in ids_in_file(feed, number)]
    if kind_of(feed) == "changes":
        header = f"Op,dms_timestamp,{header}"
        lines = [f"{'U' if number else 'I'},{written:%Y-%m-%d %H:%M:%S.%f},{line}" for line in lines]
        name = name if number else "LOAD00000001"
    body = "\n".join([header, *lines, ""])
    s3.put_object(Bucket=BUCKET, Key=f"landing/{kind_of(feed)}/t{feed}/{name}.csv", Body=body.encode())


def expected_totals(feed: int, files: int) -> list[int]:
    last_file = {row: number for number in range(files) for row in ids_in_file(feed, number)}
    return [len(last_file), sum(last_file), sum(last_file.values())]


def create_feeds(cluster: Cluster, environment: dict[str, str], directory: Path) -> None:
    def command(*arguments: str) -> None:
        full = [binary(), *arguments, f"--addr={cluster.coordinators[0].address}"]
        subprocess.run(full, cwd=directory, env=os.environ | environment, check=True, stdout=subprocess.DEVNULL)

    for kind, options in [("append", []), ("changes", ["--key=id"])]:
        source = f"s3://{BUCKET}/landing/{kind}/"
        command("init", source, "--tables={table}/", f"--into={kind}_db", f"--kind={kind}", *options)
    command("apply", "feeds")


def produce(cluster: Cluster, s3: BaseClient, arguments: argparse.Namespace) -> int:
    """Returns the number of files of each feed."""
    pids = [process.process.pid for process in (cluster.coordinators[0], cluster.worker)]
    rounds = round(arguments.minutes * 60 / arguments.file_seconds)
    started = reported = time.monotonic()
    cpu_before = sum(map(cpu_seconds, pids))
    print("| Minutes | Coordinator, MB | Worker, MB | Cores |\n|---|---|---|---|")
    for turn in range(rounds * arguments.feeds):
        time.sleep(max(0, started + turn * arguments.file_seconds / arguments.feeds - time.monotonic()))
        deliver(s3, turn % arguments.feeds, 1 + turn // arguments.feeds)
        now = time.monotonic()
        if now >= reported + REPORT_SECONDS:
            memory = " | ".join(f"{memory_mb(pid, 'VmRSS'):.0f}" for pid in pids)
            cpu = sum(map(cpu_seconds, pids))
            cores = (cpu - cpu_before) / (now - reported)
            print(f"| {(now - started) / 60:.0f} | {memory} | {cores:.2f} |", flush=True)
            reported, cpu_before = now, cpu
    return 1 + rounds


def check_tables(cluster: Cluster, feeds: int, files: int) -> None:
    sql = cluster.coordinators[0].sql
    deadline = time.monotonic() + CATCH_UP_SECONDS
    for feed in range(feeds):
        query = f"SELECT count(*), sum(id), sum(file_number) FROM {kind_of(feed)}_db.t{feed}"
        expected = expected_totals(feed, files)
        while (found := list(sql(query)[0].values())) != expected:
            if time.monotonic() > deadline:
                raise SystemExit(f"{query}: expected {expected}, found {found}\n{sql('SHOW PROBLEMS')}")
            time.sleep(1)
    [pipes] = sql("SELECT sum(requests_per_day) AS requests FROM system.pipes")
    print(f"{feeds * files:,} files are loaded once. Listings take {pipes['requests']:,} requests a day.")
    print(f"Problems: {sql('SHOW PROBLEMS') or 'none'}")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--feeds", type=int, default=100)
    parser.add_argument("--minutes", type=float, default=40)
    parser.add_argument("--file-seconds", type=float, default=60, help="between the files of a feed")
    arguments = parser.parse_args()
    if arguments.feeds < 2 or arguments.file_seconds <= 0:
        parser.error("--feeds must be at least 2, and --file-seconds positive")
    return arguments


def main() -> None:
    arguments = parse_arguments()
    os.environ.setdefault("STEVEDORE_WEED", str(Path.home() / ".cache/stevedore-seaweedfs/conda-forge/bin/weed"))
    with tempfile.TemporaryDirectory() as home, seaweedfs.running(Path(home)) as weed:
        keys = {"aws_access_key_id": seaweedfs.ACCESS_KEY, "aws_secret_access_key": seaweedfs.SECRET_KEY}
        s3 = boto3.client(
            "s3", endpoint_url=weed.endpoint, region_name=seaweedfs.REGION, config=Config(proxies={}), **keys
        )
        s3.create_bucket(Bucket=BUCKET)
        environment = {name.upper(): value for name, value in keys.items()} | {"AWS_REGION": seaweedfs.REGION}
        environment |= dict.fromkeys(["AWS_ENDPOINT_URL", "AWS_EC2_METADATA_SERVICE_ENDPOINT"], weed.endpoint)
        directory = Path(home, "stevedore")
        cluster = Cluster(directory, 1, directory, config="", warehouse_url=f"s3://{BUCKET}/warehouse")
        for process in [*cluster.coordinators, cluster.worker]:
            process.environment |= environment
        with cluster:
            for feed in range(arguments.feeds):
                deliver(s3, feed, 0)
            create_feeds(cluster, environment, directory)
            files = produce(cluster, s3, arguments)
            check_tables(cluster, arguments.feeds, files)


if __name__ == "__main__":
    main()
