"""Describes trait definitions and impl blocks."""

from collections.abc import Iterator
from dataclasses import replace

from ..entries import Owner, comma_list
from .exports import identifier
from .rustdoc import Json, is_hidden, tagged
from .syntax import Printer, angled
from .values import Fact, describe_value, keywords

AUTO_TRAITS = {"Send", "Sync", "Unpin"}
# Derives implement these, but stable Rust cannot name them.
UNSTABLE_TRAITS = {"StructuralPartialEq", "TrivialClone"}


def describe_trait(printer: Printer, path: str, first_path: str, trait: Json) -> Iterator[Fact]:
    owner = printer.owner(path, trait["generics"])
    user = Owner(
        f"This as {owner.name}",
        comma_list(owner.parameters, "This"),
        comma_list(owner.bounds, f"This: {'?Sized + ' if trait['is_dyn_compatible'] else ''}{owner.name}"),
    )
    if path != first_path:
        yield user, "impl", [printer.owner(first_path, trait["generics"]).name]
    for supertrait in trait["bounds"]:
        yield user, "impl", [printer.bounds([supertrait])]
    members = printer.crate.items(trait["items"])
    parameters, bounds, associated = [owner.parameters], [owner.bounds], []
    if trait["bounds"]:
        bounds.append(f"Self: {printer.bounds(trait['bounds'])}")
    for member in members:
        name, (kind, inner) = identifier(member["name"]), tagged(member["inner"])
        if kind == "assoc_type":
            parameters.append(f"Any{name}")
            associated.append(f"{name} = Any{name}")
            if required := printer.bounds(inner["bounds"]):
                bounds.append(f"Any{name}: {required}")
                yield user, "impl", [_constrained(owner.name, f"{name}: {required}")]
        elif not is_hidden(member):
            yield describe_value(printer, user, name, member)
    implementer = Owner(owner.name, comma_list(*parameters), comma_list(*bounds))
    yield implementer, "implement", [_declaration(printer, member) for member in members if _is_required(member)]
    overridden = [member for member in members if _is_required(member) or not is_hidden(member)]
    yield implementer, "implement", [_declaration(printer, member) for member in overridden]
    if trait["is_dyn_compatible"]:
        without_self = comma_list(*(bound for bound in bounds if not bound.startswith("Self: ")))
        yield replace(implementer, name=_constrained(owner.name, *associated), bounds=without_self), "dyn", []


def describe_impl(printer: Printer, block: Json) -> Iterator[Fact]:
    # `blanket_impl` marks rustdoc's copy of a generic impl for one type.
    if block["blanket_impl"] or block["is_negative"]:
        return
    trait = block["trait"]
    if trait and (trait["path"] in UNSTABLE_TRAITS or (block["is_synthetic"] and trait["path"] not in AUTO_TRAITS)):
        return
    members = printer.crate.items(block["items"])
    header = printer.eliding("'any")
    subject = header.type(block["for"])
    associated = [
        f"{member['name']} = {header.type(member['inner']['assoc_type']['type'])}"
        for member in members
        if "assoc_type" in member["inner"]
    ]
    bound = header.path(trait, *associated) if trait else ""
    parameters, bounds = printer.generics(block["generics"])
    if block["is_synthetic"]:
        bounds = comma_list(_bounds_of_definition(printer, block["for"]), bounds)
    if "'any" in subject + bound:
        parameters = comma_list("'any", parameters)
    if not trait:
        for member in members:
            if not is_hidden(member):
                yield describe_value(printer, Owner(subject, parameters, bounds), identifier(member["name"]), member)
    elif parameters in ("'de", "'any") and parameters not in subject + bounds:
        yield Owner(subject, "", bounds), "impl", [f"for<{parameters}> {bound}"]
    else:
        yield Owner(subject, parameters, bounds), "impl", [bound]


def _bounds_of_definition(printer: Printer, type_: Json) -> str:
    """rustdoc omits these from the impls of auto traits. Any type parameter may be borrowed by a field."""
    (definition,) = printer.crate.items([type_["resolved_path"]["id"]])
    parameters, bounds = printer.generics(tagged(definition["inner"])[1]["generics"])
    names = parameters.split(", ")
    lifetimes = [name for name in names if name.startswith("'")]
    return comma_list(bounds, *(f"{name}: {each}" for name in names if name.isidentifier() for each in lifetimes))


def _constrained(trait: str, *constraints: str) -> str:
    path, _, arguments = trait.partition("<")
    return path + angled(arguments.removesuffix(">"), *constraints)


def _is_required(member: Json) -> bool:
    _, inner = tagged(member["inner"])
    return not (inner.get("has_body") or inner.get("value"))


def _declaration(printer: Printer, member: Json) -> str:
    name, (kind, inner) = identifier(member["name"]), tagged(member["inner"])
    if kind == "assoc_type":
        return f"type {name} = Any{name}"
    if kind == "assoc_const":
        return f"const {name}: {printer.type(inner['type'])}"
    parameters, bounds = printer.generics(inner["generics"])
    inputs = (f"{'self' if each == 'self' else '_'}: {printer.type(type_)}" for each, type_ in inner["sig"]["inputs"])
    output = f" -> {printer.type(inner['sig']['output'])}" if inner["sig"]["output"] else ""
    where = f" where {bounds}" if bounds else ""
    return f"{keywords(inner)} {name}{angled(parameters)}({comma_list(*inputs)}){output}{where}"
