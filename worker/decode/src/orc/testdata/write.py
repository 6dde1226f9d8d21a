"""Writes the files beside this script: `python write.py` with pyarrow and pyorc installed.

PYTHONTZPATH and TZDIR must name a time zone database of release 2026f or later.
"""

import datetime as dt
import decimal
import pathlib
import zoneinfo

import pyarrow as pa
import pyorc
from pyarrow import orc

folder = pathlib.Path(__file__).parent
utc = dt.timezone.utc

people = pa.table({
    "Id": pa.array([1, 2, 300, 4, 5], pa.int64()),
    "name": pa.array(["10", None, "x", "", "7"], pa.string()),
})
for codec in ["uncompressed", "zlib", "snappy", "lz4", "zstd"]:
    orc.write_table(people, folder / f"people_{codec}.orc", compression=codec)

point = pa.struct([("x", pa.float64()), ("y", pa.float32())])
types = pa.table({
    "flag": pa.array([True, None, False]),
    "tiny": pa.array([1, -128, None], pa.int8()),
    "small": pa.array([1, -32768, None], pa.int16()),
    "int": pa.array([1, -2147483648, None], pa.int32()),
    "big": pa.array([1, -(2**63), None], pa.int64()),
    "real": pa.array([1.5, float("nan"), None], pa.float32()),
    "double": pa.array([1.5, -0.25, None], pa.float64()),
    "text": pa.array(["a", "ä\n", None]),
    "bytes": pa.array([b"\x00\xff", b"", None]),
    "dec": pa.array([decimal.Decimal("-1.25"), decimal.Decimal("99999.99"), None], pa.decimal128(7, 2)),
    "wide": pa.array([decimal.Decimal(10) ** 37, decimal.Decimal(-1), None], pa.decimal128(38, 0)),
    "day": pa.array([dt.date(2022, 1, 8), dt.date(1900, 2, 28), None]),
    # Without a zone; nanoseconds that microseconds cannot hold; years that nanoseconds cannot hold.
    "local": pa.array([1_700_000_000_123_456_789, -86_400_000_000_000, None], pa.timestamp("ns")),
    "instant": pa.array([dt.datetime(2023, 11, 14, 22, 13, 20, 1, utc), dt.datetime(9999, 12, 31, 23, 59, 59, tzinfo=utc), None],
                        pa.timestamp("us", "UTC")),
    "list": pa.array([[1, None, 3], [], None], pa.list_(pa.int32())),
    "map": pa.array([[("k", 1), ("l", None)], [], None], pa.map_(pa.string(), pa.int64())),
    "point": pa.array([{"x": 1.5, "y": 2.5}, {"x": None, "y": 0.5}, None], point),
    "deep": pa.array([[{"at": dt.datetime(2020, 1, 1), "tags": ["a"]}], [], None],
                     pa.list_(pa.struct([("at", pa.timestamp("us")), ("tags", pa.list_(pa.string()))]))),
})
orc.write_table(types, folder / "types.orc", compression="zlib")

union = pa.UnionArray.from_dense(
    pa.array([0, 1, 0, 1], pa.int8()), pa.array([0, 0, 1, 1], pa.int32()),
    [pa.array([7, None], pa.int64()), pa.array(["t", "u"])],
)
orc.write_table(pa.table({"u": union, "n": pa.array([1, 2, 3, 4])}), folder / "union.orc")

# Lists whose lengths fill every kind of run: repeated, counting, random, with outliers.
lengths = [3] * 50 + list(range(100)) + [i * 7919 % 13 for i in range(300)]
lengths += [2000 if i % 60 == 7 else i % 5 for i in range(300)]
lists = pa.array([list(range(n)) for n in lengths], pa.list_(pa.int16()))
orc.write_table(pa.table({"l": lists}), folder / "lists.orc", compression="uncompressed")

# One nanosecond before 1970, which Arrow writes as second 0 and nanosecond -1.
early = pa.table({"id": pa.array([1, 2]), "at": pa.array([-1, 1], pa.timestamp("ns"))})
orc.write_table(early, folder / "before_1970.orc", compression="uncompressed")


def varint(value):
    out = bytearray()
    while value >= 0x80:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    return bytes(out) + bytes([value])


def read_varint(data, at):
    value = shift = 0
    while True:
        value |= (data[at] & 0x7F) << shift
        shift += 7
        at += 1
        if data[at - 1] < 0x80:
            return value, at


def fields(message):
    """The fields of a message in protocol buffers: numbers and bytes are all that ORC has here."""
    at, found = 0, []
    while at < len(message):
        key, at = read_varint(message, at)
        value, at = read_varint(message, at)
        if key & 7 == 2:
            value, at = message[at : at + value], at + value
        found.append((key >> 3, value))
    return found


def message(found):
    out = b""
    for number, value in found:
        if isinstance(value, int):
            out += varint(number << 3) + varint(value)
        else:
            out += varint(number << 3 | 2) + varint(len(value)) + value
    return out


def as_java_wrote(path, timezone, decimal=(), calendar=None):
    """Gives a file of one stripe, not compressed, the tail of an early Java writer: no mark of the format at its end,
    no statistics, no writer, decimals of the precision and scale given, if any; leaves with an empty list of types."""
    data = path.read_bytes()
    length = data[-1]
    postscript = fields(data[-1 - length : -1])
    sizes = dict(postscript)
    end = len(data) - 1 - length
    footer = fields(data[end - sizes[1] : end])
    (stripe,) = [dict(fields(value)) for number, value in footer if number == 3]
    start = stripe[1] + stripe[2] + stripe[3]
    stripe_footer = fields(data[start : start + stripe[4]])
    stripe_footer = message([field for field in stripe_footer if field[0] != 3] + [(3, timezone.encode())])
    stripe[4] = len(stripe_footer)
    changed = []
    for number, value in footer:
        if number == 3:
            value = message(sorted(stripe.items()))
        elif number == 4:
            ty = [field for field in fields(value) if field[0] in (1, 2, 3)]
            if ty[0][1] == 14:
                ty += list(zip((5, 6), decimal))
            elif ty[0][1] != 12:
                ty.append((2, b""))
            value = message(ty)
        elif number in (7, 9, 12):
            continue
        changed.append((number, value))
    if calendar is not None:
        changed.append((11, calendar))
    footer = message(changed)
    postscript = message([(1, len(footer)), (2, 0), (4, b"\x00\x0b")])
    path.write_bytes(data[:start] + stripe_footer + footer + postscript + bytes([len(postscript)]))


# Days and seconds of the Julian 0001-01-01, which Java wrote for that date, and of 2020-01-01.
julian, late = -719_164, 18_262
hive = pa.table({
    "amount": pa.array([decimal.Decimal("1.20"), decimal.Decimal("-0.05"), None], pa.decimal128(10, 2)),
    "day": pa.array([julian, late, None], pa.int32()).cast(pa.date32()),
    "at": pa.array([julian * 86400, late * 86400, None], pa.timestamp("s")).cast(pa.timestamp("ms")),
    "tiny": pa.array([1, 2, None], pa.int8()),
    "text": pa.array(["a", "b", None]),
})
hive_path = folder / "hive_0_11.orc"
orc.write_table(hive, hive_path, compression="uncompressed", file_version="0.11")
as_java_wrote(hive_path, "America/Los_Angeles")

# Vancouver stopped changing its clocks in 2026. By its earlier rules, the second and third instants had the same local time.
vancouver = zoneinfo.ZoneInfo("America/Vancouver")
local_times = [(2026, 1, 15, 12), (2026, 11, 1, 1, 30), (2026, 11, 1, 2, 30), (2027, 1, 15, 12, 0, 0, 250_000)]
with open(folder / "vancouver.orc", "wb") as file:
    schema = "struct<local:timestamp,nested:array<timestamp>,instant:timestamp with local time zone>"
    with pyorc.Writer(file, schema, timezone=vancouver) as writer:
        for parts in local_times:
            time = dt.datetime(*parts, tzinfo=vancouver)
            writer.write((time, [time], time))
