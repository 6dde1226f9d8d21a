"""Valid files that common writers do not produce, built byte by byte."""

from decimal import Decimal

ROWS = b"id\n1\n2\n"


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def message(*fields):
    encoded = b""
    for tag, value in fields:
        is_number = isinstance(value, int)
        encoded += varint(tag << 3 | (0 if is_number else 2))
        encoded += varint(value) if is_number else varint(len(value)) + value
    return encoded


def test_lz4_with_an_empty_block(loads):
    blocks = [(len(part) | 1 << 31).to_bytes(4, "little") + part for part in (ROWS[:5], b"", ROWS[5:])]
    loads.write({"a.csv.lz4": bytes.fromhex("04224d18604082") + b"".join(blocks) + bytes(4)})
    loads.loaded()
    assert loads.rows() == [(1,), (2,)]


def test_zstd_with_a_long_window(loads):
    def frame(window_log):
        header = bytes.fromhex("28b52ffd00") + bytes([(window_log - 10) << 3])
        return header + (len(ROWS) << 3 | 1).to_bytes(3, "little") + ROWS

    loads.write({"a.csv.zst": frame(31)})
    assert "--long=27" in (error := loads.failed()) and "damaged" not in error
    loads.write({"a.csv.zst": frame(27)})
    loads.loaded()
    assert loads.rows() == [(1,), (2,)]


def test_orc_with_decimals_that_are_stored_as_integers(loads):
    cents = [-25, 150, 99_999_999]
    # One direct run of 64-bit zigzag values.
    data = bytes([0x7E, len(cents) - 1]) + b"".join((n << 1 ^ n >> 63).to_bytes(8, "big") for n in cents)
    streams = message((1, message((1, 1), (2, 1), (3, len(data)))), (2, message((1, 0))), (2, message((1, 2))))
    stripe = message((1, 3), (2, 0), (3, len(data)), (4, len(streams)), (5, len(cents)))
    types = [message((1, 12), (2, varint(1)), (3, b"amount")), message((1, 14), (5, 12), (6, 2))]
    content = b"ORC" + data + streams
    footer = message((1, 3), (2, len(content)), (3, stripe), *((4, type) for type in types), (6, len(cents)))
    postscript = message((1, len(footer)), (2, 0), (4, varint(1) + varint(9999)), (8000, b"ORC"))
    loads.write({"a.orc": content + footer + postscript + bytes([len(postscript)])})
    loads.loaded()
    assert loads.rows() == [(Decimal(n).scaleb(-2),) for n in cents]
