"""Describes functions, constants and statics, whether they belong to a module, a type or a trait."""

from typing import TypeAlias

from ..entries import Owner, comma_list
from .rustdoc import Json, tagged
from .syntax import Printer

# The owner, kind and columns of an entry.
Fact: TypeAlias = tuple[Owner, str, list[str]]


def describe_value(printer: Printer, owner: Owner, name: str, item: Json) -> Fact:
    kind, inner = tagged(item["inner"])
    if kind != "function":
        return owner, "static" if kind == "static" else "const", [name, printer.eliding("'static").type(inner["type"])]
    parameters, bounds = printer.generics(inner["generics"])
    inputs, result = inner["sig"]["inputs"], inner["sig"]["output"]
    types = [printer.type(type_) for _, type_ in inputs]
    output = printer.type(result) if result else ""
    if inputs and inputs[0][0] == "self":
        receiver = inputs[0][1]
        if result and "&" in types[0]:
            # The check is a free function, where elision does not prefer the receiver.
            declared = receiver.get("borrowed_ref", {}).get("lifetime")
            explicit = printer.eliding(declared or "'this")
            if explicit.type(result) != output:
                types[0], output = explicit.type(receiver), explicit.type(result)
                parameters = parameters if declared else comma_list("'this", parameters)
        types[0] = f"self: {types[0]}"
    # rustdoc does not report whether an opaque result is Send. The recorder withdraws this claim if rustc rejects it.
    send = " Send" if inner["header"]["is_async"] or "impl " in output else ""
    return owner, keywords(inner) + send, [name, f"({comma_list(*types)})", output, parameters, bounds]


def keywords(function: Json) -> str:
    return " ".join([*(word for word in ("const", "async", "unsafe") if function["header"][f"is_{word}"]), "fn"])
