"""Many clients, one table: statements a second and how long each takes; then what the table looks like.

    integration-tests/python/run module benchmarks.writers_benchmark HOST:PORT [HOST:PORT ...]
        [--files FOLDER] [--seconds 40 | --statements 10000]

It replaces the tables `writers_0`, ... of a running cluster without accounts. Each statement inserts one row. With
`--files`, a folder that the cluster may read, three of ten are a SELECT instead and two a COPY of one new file.

It speaks Flight SQL through pyarrow: the ADBC driver spends so much time on each result that one process of it cannot
keep a cluster busy.
"""

import argparse
import itertools
import random
import statistics
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from pyarrow import Table, flight

STATEMENT = b"type.googleapis.com/arrow.flight.protocol.sql.CommandStatementQuery"


class Done(NamedTuple):
    kind: str
    number: int
    seconds: float


def field(number: int, value: bytes) -> bytes:
    """A protobuf field of less than 16 KiB."""
    return bytes([number << 3 | 2, len(value) & 0x7F | 0x80, len(value) >> 7]) + value


def run(client: flight.FlightClient, sql: str) -> Table:
    command = field(1, STATEMENT) + field(2, field(1, sql.encode()))
    info = client.get_flight_info(flight.FlightDescriptor.for_command(command))
    return client.do_get(info.endpoints[0].ticket).read_all()


def timed(client: flight.FlightClient, sql: str) -> float:
    began = time.perf_counter()
    run(client, sql)
    return time.perf_counter() - began


def statement(number: int, options: argparse.Namespace) -> str:
    table = f"writers_{number % options.tables}"
    choice = random.Random(number).random() if options.files else 0
    if choice < 0.5:
        return f"INSERT INTO {table} VALUES ({number}, 'x')"
    if choice < 0.8:
        return f"SELECT count(*), max(id) FROM {table}"
    folder = options.files / str(number)
    folder.mkdir(parents=True)
    (folder / "a.csv").write_text(f"{number},file\n")
    return f"COPY INTO {table} FROM 'fs://{folder}/' FILE_FORMAT = (TYPE = CSV)"


def write(options: argparse.Namespace) -> list[Done]:
    numbers, began = itertools.count(1), time.monotonic()

    def one_client(address: str) -> list[Done]:
        client, done = flight.connect(f"grpc://{address}"), []
        for number in numbers:
            if number > options.statements if options.statements else time.monotonic() > began + options.seconds:
                break
            sql = statement(number, options)
            done.append(Done(sql.split()[0], number, timed(client, sql)))
        return done

    with ThreadPoolExecutor(options.clients) as pool:
        addresses = itertools.islice(itertools.cycle(options.addresses), options.clients)
        done = list(itertools.chain.from_iterable(pool.map(one_client, addresses)))
    elapsed = time.monotonic() - began
    print(f"{options.clients} clients, {options.tables} tables, {elapsed:.0f} s: {len(done) / elapsed:.1f} a second")
    for kind in sorted({one.kind for one in done}):
        times = sorted(one.seconds for one in done if one.kind == kind)
        median, p99 = times[len(times) // 2], times[len(times) * 99 // 100]
        print(
            f"  {kind}: {len(times) / elapsed:.1f} a second; median {median:.3f} s, p99 {p99:.3f}, max {times[-1]:.3f}"
        )
    return done


def show_health(client: flight.FlightClient) -> None:
    """Of the first table, beside a new one with one row. The warehouse must be a folder of this machine."""
    run(client, "CREATE OR REPLACE TABLE writers_fresh AS SELECT 1 AS id")
    pairs = [[timed(client, f"SELECT count(*) FROM writers_{name}") for name in ("0", "fresh")] for _ in range(101)]
    written, fresh = (statistics.median(times) * 1000 for times in zip(*pairs, strict=True))
    [health] = run(
        client, "SELECT files, snapshots FROM system.table_health WHERE table_name = 'writers_0'"
    ).to_pylist()
    location = run(client, "SELECT metadata_location FROM system.tables WHERE name = 'writers_0'")[0][0].as_py()
    size = sum(file.stat().st_size for file in Path(location.removeprefix("file://")).parent.iterdir())
    print(f"  {health}, {size / 1e6:.1f} MB of metadata; count(*) {written:.1f} ms, of a new table {fresh:.1f} ms")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("addresses", nargs="+")
    parser.add_argument("--clients", type=int, default=50)
    parser.add_argument("--tables", type=int, default=1)
    parser.add_argument("--seconds", type=float, default=40)
    parser.add_argument("--statements", type=int, help="so many, however long they take")
    parser.add_argument("--files", type=lambda folder: Path(folder).resolve() / uuid.uuid4().hex)
    parser.add_argument("--health-after", type=float, metavar="SECONDS", help="wait, then look at the table")
    options = parser.parse_args()
    client = flight.connect(f"grpc://{options.addresses[0]}")
    tables = [f"writers_{number}" for number in range(options.tables)]
    for table in tables:
        run(client, f"CREATE OR REPLACE TABLE {table} (id BIGINT, w VARCHAR)")
    written = sorted(one.number for one in write(options) if one.kind != "SELECT")
    if sorted(row for table in tables for row in run(client, f"SELECT id FROM {table}")[0].to_pylist()) != written:
        sys.exit("the tables have other rows than were written")
    if options.health_after is not None:
        time.sleep(options.health_after)
        show_health(client)


if __name__ == "__main__":
    main()
