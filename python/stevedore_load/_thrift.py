"""Thrift's compact protocol, as far as the footer of a Parquet file uses it. The input is trusted."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TypeAlias, cast

_TRUE, _FALSE, _BYTE, _I16, _I32, _I64, _DOUBLE, _BINARY, _LIST, _SET, _MAP, _STRUCT = range(1, 13)
_FIXED_BYTES = {_TRUE: 1, _FALSE: 1, _BYTE: 1, _DOUBLE: 8}
_STOP = 0
# A greater length of a list, or distance between field ids, does not fit into half a byte.
_MAX_SHORT_LENGTH = 14
_MAX_SHORT_DISTANCE = 15

_Value: TypeAlias = "int | bytes | _List | Struct"


@dataclass
class _List:
    kind: int
    items: list[_Value]


@dataclass
class Struct:
    fields: dict[int, tuple[int, _Value]]
    """The type and the value of each field, by its id."""

    def integer(self, field: int) -> int:
        """0 if the field is absent."""
        return cast("int", self.fields[field][1]) if field in self.fields else 0

    def struct(self, field: int) -> Struct:
        return cast("Struct", self.fields[field][1])

    def structs(self, field: int) -> list[Struct]:
        return cast("list[Struct]", cast("_List", self.fields[field][1]).items)

    def add(self, field: int, number: int) -> None:
        self.fields[field] = (self.fields[field][0], self.integer(field) + number)

    def extend(self, field: int, structs: list[Struct]) -> None:
        self.structs(field).extend(structs)

    def remove(self, field: int) -> None:
        self.fields.pop(field, None)


def decode_struct(data: bytes) -> Struct:
    return _Reader(data).struct()


def encode_struct(struct: Struct) -> bytes:
    out = bytearray()
    _write_struct(out, struct)
    return bytes(out)


class _Reader:
    def __init__(self, data: bytes) -> None:
        self._data = data
        self._position = 0

    def struct(self) -> Struct:
        fields: dict[int, tuple[int, _Value]] = {}
        field = 0
        while (header := self._byte()) != _STOP:
            distance, kind = divmod(header, 16)
            field = field + distance if distance else self._integer()
            # The type of a Boolean field is its value.
            fields[field] = (kind, b"" if kind in (_TRUE, _FALSE) else self._value(kind))
        return Struct(fields)

    def _value(self, kind: int) -> _Value:
        if _I16 <= kind <= _I64:
            return self._integer()
        if kind == _STRUCT:
            return self.struct()
        if kind in (_LIST, _SET):
            length, item_kind = divmod(self._byte(), 16)
            if length > _MAX_SHORT_LENGTH:
                length = self._unsigned()
            return _List(item_kind, [self._value(item_kind) for _ in range(length)])
        length = self._unsigned() if kind == _BINARY else _FIXED_BYTES[kind]
        self._position += length
        return self._data[self._position - length : self._position]

    def _byte(self) -> int:
        self._position += 1
        return self._data[self._position - 1]

    def _unsigned(self) -> int:
        number = shift = 0
        while (byte := self._byte()) & 0x80:
            number |= (byte & 0x7F) << shift
            shift += 7
        return number | byte << shift

    def _integer(self) -> int:
        zigzag = self._unsigned()
        return (zigzag >> 1) ^ -(zigzag & 1)


def _write_struct(out: bytearray, struct: Struct) -> None:
    previous = 0
    for field, (kind, value) in struct.fields.items():
        if 0 < field - previous <= _MAX_SHORT_DISTANCE:
            out.append((field - previous) << 4 | kind)
        else:
            out.append(kind)
            _write_value(out, _I16, field)
        _write_value(out, kind, value)
        previous = field
    out.append(_STOP)


def _write_value(out: bytearray, kind: int, value: _Value) -> None:
    if isinstance(value, int):
        _write_unsigned(out, (value << 1) ^ (value >> 63))
    elif isinstance(value, bytes):
        if kind == _BINARY:
            _write_unsigned(out, len(value))
        out += value
    elif isinstance(value, Struct):
        _write_struct(out, value)
    else:
        length = len(value.items)
        out.append(min(length, _MAX_SHORT_LENGTH + 1) << 4 | value.kind)
        if length > _MAX_SHORT_LENGTH:
            _write_unsigned(out, length)
        for item in value.items:
            _write_value(out, value.kind, item)


def _write_unsigned(out: bytearray, number: int) -> None:
    while number >> 7:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    out.append(number)
