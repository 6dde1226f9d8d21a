"""The rows of the matrix: what a producer delivers, and what an inferred table makes of it on every route."""

import datetime
import io
from dataclasses import dataclass, field
from decimal import Decimal

import pyarrow as pa
import pyarrow.parquet as pq

Batch = dict[str, str | bytes | None]
"""Files that arrive together, by path. None deletes a file."""


@dataclass(frozen=True)
class Outcome:
    columns: str
    rows: list[str]
    """Sorted, with `|` between the values and nothing for NULL."""
    held: dict[str, str] = field(default_factory=dict)
    """The code of each held file. Only the last batch has any."""
    warnings: set[str] = field(default_factory=set)
    """The other codes in `system.load_warnings`."""


@dataclass(frozen=True)
class Delivery:
    batches: list[Batch]
    """The first one creates the table."""
    outcome: Outcome
    timezone: str | None = None
    """Stated only for the first batch."""

    def paths(self) -> list[str]:
        return [path for batch in self.batches for path in batch]


def parquet(**columns: list[object] | pa.Array) -> bytes:
    file = io.BytesIO()
    pq.write_table(pa.table(columns), file)
    return file.getvalue()


def csv_files(*contents: str) -> list[Batch]:
    """One batch for each file. Spaces separate its lines."""
    return _numbered("csv", [text.replace(" ", "\n") + "\n" for text in contents])


def json_files(*contents: str) -> list[Batch]:
    """One batch for each file. Spaces separate its lines."""
    return _numbered("ndjson", [text.replace(" ", "\n") + "\n" for text in contents])


def parquet_files(*contents: bytes) -> list[Batch]:
    return _numbered("parquet", list(contents))


def _numbered(extension: str, contents: list[str] | list[bytes]) -> list[Batch]:
    return [{f"{number}.{extension}": content} for number, content in enumerate(contents, start=1)]


CHANGED = {"schema_changed"}
AMOUNT = "id BIGINT, amount DECIMAL(18, 2)"
CITY = "id BIGINT, city VARCHAR"
OSLO = "id,city\n1,Oslo\n"
LIMA = "id,city\n2,Lima\n"
NOON = datetime.datetime(2026, 3, 1, 12, tzinfo=datetime.timezone.utc)
AT_NOON = "2026-03-01 12:00:00+00:00"

DELIVERIES = {
    # Ordinary files
    "csv_scalars": Delivery(
        csv_files(
            "id,zip,ratio,paid,day 1,007,0.1234567891,true,2026-03-01",
            "id,zip,ratio,paid,day 2,120,2.5,false,2026-03-02",
        ),
        Outcome(
            "id BIGINT, zip VARCHAR, ratio DOUBLE, paid BOOLEAN, day DATE",
            ["1|007|0.1234567891|True|2026-03-01", "2|120|2.5|False|2026-03-02"],
        ),
    ),
    "json_scalars": Delivery(
        json_files('{"id":1,"zip":"120","paid":true,"day":"2026-03-01","at":"2026-03-01T13:00:00+01:00"}'),
        Outcome("id BIGINT, zip VARCHAR, paid BOOLEAN, day DATE, at TIMESTAMP", [f"1|120|True|2026-03-01|{AT_NOON}"]),
    ),
    "parquet_scalars": Delivery(
        parquet_files(parquet(id=[1], price=pa.array([Decimal("1.5")], pa.decimal128(9, 1)), ratio=[10.25], at=[NOON])),
        Outcome("id BIGINT, price DECIMAL(9, 1), ratio DOUBLE, at TIMESTAMP", [f"1|1.5|10.25|{AT_NOON}"]),
    ),
    "csv_amounts": Delivery(csv_files("id,amount 1,10.50", "id,amount 2,3"), Outcome(AMOUNT, ["1|10.50", "2|3.00"])),
    "json_amounts": Delivery(
        json_files('{"id":1,"amount":10.25}', '{"id":2,"amount":3}'), Outcome(AMOUNT, ["1|10.25", "2|3.00"])
    ),
    "csv_regional_notation": Delivery(
        csv_files("day;amount 31.01.2026;1,50", "day;amount 01.02.2026;2,25"),
        Outcome("day DATE, amount DECIMAL(18, 2)", ["2026-01-31|1.50", "2026-02-01|2.25"]),
    ),
    "csv_seven_decimals": Delivery(
        csv_files("id,at 1,2026-03-01T12:00:00.1234567Z"),
        Outcome("id BIGINT, at TIMESTAMP", ["1|2026-03-01 12:00:00.123456+00:00"]),
    ),
    "json_nine_decimals": Delivery(
        json_files('{"id":1,"at":"2026-03-01T12:00:00.123456123Z"}'),
        Outcome("id BIGINT, at TIMESTAMP", ["1|2026-03-01 12:00:00.123456+00:00"]),
    ),
    "csv_null_marker": Delivery(
        csv_files("id,visits 1,30 2,NA", "id,visits 3,NA"), Outcome("id BIGINT, visits BIGINT", ["1|30", "2|", "3|"])
    ),
    "csv_reordered": Delivery(csv_files("id,city 1,Oslo", "CITY,ID Lima,2"), Outcome(CITY, ["1|Oslo", "2|Lima"])),
    "csv_only_header": Delivery(csv_files("id,city 1,Oslo", "id,city"), Outcome(CITY, ["1|Oslo"])),
    "csv_local_times": Delivery(
        csv_files("id,at 1,2026-03-01T07:00:00", "id,at 2,2026-03-01T07:00:00"),
        Outcome("id BIGINT, at TIMESTAMP", [f"1|{AT_NOON}", f"2|{AT_NOON}"]),
        timezone="America/New_York",
    ),
    "json_local_times": Delivery(
        json_files('{"id":1,"at":"2026-03-01T07:00:00"}', '{"id":2,"at":"2026-03-01T07:00:00"}'),
        Outcome("id BIGINT, at TIMESTAMP", [f"1|{AT_NOON}", f"2|{AT_NOON}"]),
        timezone="America/New_York",
    ),
    # Columns without values
    "csv_empty_column": Delivery(csv_files("id,amount 1,"), Outcome("id BIGINT, amount VARCHAR PROVISIONAL", ["1|"])),
    "csv_first_values": Delivery(
        csv_files("id,amount 1,", "id,amount 2,10.50"), Outcome(AMOUNT, ["1|", "2|10.50"], warnings=CHANGED)
    ),
    "json_first_values": Delivery(
        json_files('{"id":1,"amount":null}', '{"id":2,"amount":10.25}'),
        Outcome(AMOUNT, ["1|", "2|10.25"], warnings=CHANGED),
    ),
    "parquet_first_values": Delivery(
        parquet_files(parquet(id=[1], ratio=[None]), parquet(id=[2], ratio=[9.5])),
        Outcome("id BIGINT, ratio DOUBLE", ["1|", "2|9.5"], warnings=CHANGED),
    ),
    # New, missing and renamed fields
    "csv_new_amount": Delivery(
        csv_files("id,city 1,Oslo", "id,city,amount 2,Lima,10.50"),
        Outcome(f"{CITY}, amount DECIMAL(18, 2)", ["1|Oslo|", "2|Lima|10.50"], warnings=CHANGED),
    ),
    "json_new_timestamp": Delivery(
        json_files('{"id":1}', '{"id":2,"at":"2026-03-01T12:00:00.000000000Z"}'),
        Outcome("id BIGINT, at TIMESTAMP", ["1|", f"2|{AT_NOON}"], warnings=CHANGED),
    ),
    "json_nested_objects": Delivery(
        json_files('{"id":1,"user":{"name":"Ada","geo":{"lat":1.25}}}', '{"id":2,"user":null}'),
        Outcome("id BIGINT, user__name VARCHAR, user__geo__lat DECIMAL(18, 2)", ["1|Ada|1.25", "2||"]),
    ),
    "json_map": Delivery(
        json_files('{"id":1,"visits":{"2026-03-01":4}}', '{"id":2,"visits":{"2026-03-02":7}}'),
        Outcome("id BIGINT, visits VARIANT", ['1|{"2026-03-01":4}', '2|{"2026-03-02":7}']),
    ),
    "json_new_nested_key": Delivery(
        json_files('{"id":1,"body":{"a":1}}', '{"id":2,"body":{"a":2,"b":[3]}}'),
        Outcome("id BIGINT, body__a BIGINT, body__b VARIANT", ["1|1|", "2|2|[3]"], warnings=CHANGED),
    ),
    "json_object_becomes_scalar": Delivery(
        json_files('{"id":1,"body":{"a":1}}', '{"id":2,"body":7}'),
        Outcome("id BIGINT, body__a BIGINT, body VARIANT", ["1|1|", "2||7"], warnings=CHANGED),
    ),
    "json_colliding_paths": Delivery(
        json_files('{"id":1,"a":{"b":1}}', '{"id":2,"a":{"b":2},"a__b":3}'),
        Outcome("id BIGINT, a__b BIGINT, a VARIANT", ["1|1|", '2|3|{"b":2}'], warnings=CHANGED),
    ),
    "json_renamed_nested_field": Delivery(
        json_files('{"id":1,"home":{"city":"Oslo"}}', '{"id":2,"home":{"town":"Lima"}}'),
        Outcome("id BIGINT, home__city VARCHAR", ["1|Oslo"], held={"2.ndjson": "probable_rename"}),
    ),
    "parquet_new_field": Delivery(
        parquet_files(parquet(id=[1]), parquet(id=[2], city=["Lima"])),
        Outcome(CITY, ["1|", "2|Lima"], warnings=CHANGED),
    ),
    "csv_missing_field": Delivery(
        csv_files("id,city,floor 1,Oslo,4", "id,city 2,Lima"),
        Outcome(f"{CITY}, floor BIGINT", ["1|Oslo|4"], held={"2.csv": "missing_columns"}),
    ),
    "json_optional_key": Delivery(json_files('{"id":1,"city":"Oslo"}', '{"id":2}'), Outcome(CITY, ["1|Oslo", "2|"])),
    "parquet_missing_field": Delivery(
        parquet_files(parquet(id=[1], city=["Oslo"]), parquet(id=[2])),
        Outcome(CITY, ["1|Oslo"], held={"2.parquet": "missing_columns"}),
    ),
    "csv_renamed_field": Delivery(
        csv_files("id,city 1,Oslo", "id,town 2,Lima"), Outcome(CITY, ["1|Oslo"], held={"2.csv": "probable_rename"})
    ),
    "json_renamed_field": Delivery(
        json_files('{"id":1,"city":"Oslo"}', '{"id":2,"town":"Lima"}'),
        Outcome(CITY, ["1|Oslo"], held={"2.ndjson": "probable_rename"}),
    ),
    "parquet_renamed_field": Delivery(
        parquet_files(parquet(id=[1], city=["Oslo"]), parquet(id=[2], town=["Lima"])),
        Outcome(CITY, ["1|Oslo"], held={"2.parquet": "probable_rename"}),
    ),
    # Wider types and bad values
    "csv_integer_gets_cents": Delivery(
        csv_files("id,amount 1,10", "id,amount 2,10.50"),
        Outcome("id BIGINT, amount DECIMAL(38, 4)", ["1|10.0000", "2|10.5000"], warnings=CHANGED),
    ),
    "json_date_gets_time": Delivery(
        json_files('{"id":1,"at":"2026-03-01"}', '{"id":2,"at":"2026-03-01T12:00:00Z"}'),
        Outcome("id BIGINT, at TIMESTAMP", ["1|2026-03-01 00:00:00+00:00", f"2|{AT_NOON}"], warnings=CHANGED),
    ),
    "parquet_wider_integer": Delivery(
        parquet_files(parquet(id=pa.array([1], pa.int32())), parquet(id=[2**40])),
        Outcome("id BIGINT", ["1", str(2**40)], warnings=CHANGED),
    ),
    "csv_bad_value": Delivery(
        csv_files("id,amount 1,10.50", "id,amount 2,4.25 3,soon"),
        Outcome(AMOUNT, ["1|10.50"], held={"2.csv": "invalid_value"}),
    ),
    "json_bad_value": Delivery(
        json_files('{"id":1,"amount":10.25}', '{"id":2,"amount":"soon"}'),
        Outcome(AMOUNT, ["1|10.25"], held={"2.ndjson": "invalid_value"}),
    ),
    # Files that come again
    "csv_sent_again": Delivery([{"1.csv": OSLO}, {"1.csv": OSLO, "2.csv": LIMA}], Outcome(CITY, ["1|Oslo", "2|Lima"])),
    "json_sent_again": Delivery([{"1.ndjson": '{"id":1}\n'}] * 2, Outcome("id BIGINT", ["1"])),
    "csv_copy": Delivery(
        [{"1.csv": OSLO}, {"2.csv": OSLO}], Outcome(CITY, ["1|Oslo"], held={"2.csv": "duplicate_content"})
    ),
    "json_copy": Delivery(
        json_files('{"id":1}', '{"id":1}'), Outcome("id BIGINT", ["1"], held={"2.ndjson": "duplicate_content"})
    ),
    "csv_changed_file": Delivery(
        [{"1.csv": OSLO}, {"1.csv": LIMA}], Outcome(CITY, ["1|Oslo"], held={"1.csv": "changed_file"})
    ),
    "parquet_changed_file": Delivery(
        [{"1.parquet": parquet(id=[1])}, {"1.parquet": parquet(id=[2])}],
        Outcome("id BIGINT", ["1"], held={"1.parquet": "changed_file"}),
    ),
    "csv_overwritten_partition": Delivery(
        [{"dt=2026-03-01/a.csv": OSLO}, {"dt=2026-03-01/a.csv": None, "dt=2026-03-01/b.csv": LIMA}],
        Outcome(f"{CITY}, dt DATE", ["1|Oslo|2026-03-01"], held={"b.csv": "overwritten_directory"}),
    ),
    # Directory keys
    "json_directory_key": Delivery(
        [{"dt=2026-03-01/1.ndjson": '{"id":1}\n'}, {"dt=2026-03-02/2.ndjson": '{"id":2}\n'}],
        Outcome("id BIGINT, dt DATE", ["1|2026-03-01", "2|2026-03-02"]),
    ),
    "parquet_new_directory_key": Delivery(
        [{"year=2025/1.parquet": parquet(id=[1])}, {"year=2026/region=north/2.parquet": parquet(id=[2])}],
        Outcome("id BIGINT, year BIGINT, region VARCHAR", ["1|2025|", "2|2026|north"], warnings=CHANGED),
    ),
    "csv_missing_directory_key": Delivery(
        [{"year=2026/1.csv": OSLO}, {"2.csv": LIMA}],
        Outcome(f"{CITY}, year BIGINT", ["1|Oslo|2026"], held={"2.csv": "missing_columns"}),
    ),
}
