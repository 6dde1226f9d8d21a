"""Describes structs, enums and type aliases."""

from collections.abc import Iterator

from ..entries import Owner, comma_list
from .exports import identifier
from .rustdoc import Json, is_hidden, tagged
from .syntax import Printer, angled
from .values import Fact


def describe_type(printer: Printer, path: str, first_path: str, item: Json, may_grow: bool) -> Iterator[Fact]:
    kind, inner = tagged(item["inner"])
    owner = printer.owner(path, inner["generics"])
    yield from _default_arguments(printer, path, inner["generics"])
    if kind == "type_alias":
        yield owner, "type", [printer.type(inner["type"])]
        return
    yield owner, kind, []
    if path != first_path:
        yield owner, "type", [printer.owner(first_path, inner["generics"]).name]
        # A type alias would not offer the constructor of a tuple or unit struct.
        if kind == "struct" and "plain" not in inner["kind"]:
            yield from _fields(printer, owner, item, may_grow)
    elif kind == "struct":
        yield from _fields(printer, owner, item, may_grow)
    else:
        variants = [variant for variant in printer.crate.items(inner["variants"]) if not is_hidden(variant)]
        is_open = may_grow or "non_exhaustive" in item["attrs"] or len(variants) < len(inner["variants"])
        yield owner, "match", [f"{{ {comma_list(*(each['name'] for each in variants), '_' if is_open else '')} }}"]
        for variant in variants:
            yield from _fields(printer, owner, variant, may_grow=False)


def _fields(printer: Printer, owner: Owner, item: Json, may_grow: bool) -> Iterator[Fact]:
    """The fields of a struct or variant, and its literal if users can write one."""
    kind, inner = tagged(item["inner"])
    constructor, prefix = (f"Self::{item['name']}", f"{item['name']}.") if kind == "variant" else ("Self", "")
    shape, content = tagged(inner["kind"])
    is_braced = isinstance(content, dict)
    ids = content["fields"] if is_braced else content or []
    fields = {identifier(field["name"]): field for field in printer.crate.items(ids) if not is_hidden(field)}
    for name, field in fields.items():
        yield owner, "field", [prefix + name, printer.type(field["inner"]["struct_field"])]
    if "non_exhaustive" in item["attrs"] or (content["has_stripped_fields"] if is_braced else None in ids):
        return
    if is_braced:
        constructor += f" {{ {comma_list(*fields, '..' if may_grow or len(fields) < len(ids) else '')} }}"
    elif shape == "tuple":
        constructor += f"({comma_list(*('_' for _ in ids))})"
    yield owner, "literal", [constructor]


def _default_arguments(printer: Printer, path: str, generics: Json) -> Iterator[Fact]:
    required, arguments = [], []
    for parameter in generics["params"]:
        kind, inner = tagged(parameter["kind"])
        if default := inner.get("default"):
            arguments.append(printer.type(default) if kind == "type" else default)
        else:
            required.append(parameter)
            arguments.append(parameter["name"])
    if len(required) < len(arguments):
        yield printer.owner(path, {"params": required, "where_predicates": []}), "type", [path + angled(*arguments)]
