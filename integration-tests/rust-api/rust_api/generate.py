"""Turns an entry into one line of Rust that compiles only while the entry holds."""

import re

from .entries import PRELUDE, Entry, Owner, comma_list

HEADER = (
    '#![allow(warnings)] #![recursion_limit = "512"] '
    f"use {{std::marker::PhantomData, {comma_list(*PRELUDE)}}}; "
    "fn any<T>() -> T { loop {} } "
    "fn require_send<T: Send>(_: T) {} "
    "fn type_of<T: ?Sized>(_: &T) -> PhantomData<T> { PhantomData }"
)
# Replaces a type that has no public path. Rust allows it in bodies, but not in signatures.
INFERRED = re.compile(r"(?<!')\b_\b")


def rust_line(entry: Entry) -> str:
    code = _items(entry)
    if entry.kind != "implement":
        code = re.sub(r"\bSelf\b", entry.owner.name.partition(" as ")[0], code)
    return f"const _: () = {{ {code} }};"


def _items(entry: Entry) -> str:
    owner = entry.owner
    match entry.kind, *entry.columns:
        case ["mod" | "enum"]:
            return f"use {owner.path}::*;"
        case ["struct"]:
            return _function(owner, "_: &Self", "")
        case ["use", name]:
            return f"use {owner.path}::{name};"
        case ["type", target]:
            return _function(owner, "x: *mut Self", "let x = (x,); x", f"(*mut ({target}),)")
        case ["const", name, type_]:
            return _function(owner, "", f"let x = (const {{ {_member(owner, name)} }},); x", f"({type_},)")
        case ["static", name, type_]:
            return _function(owner, "", f"let x = (&raw const {owner.path}::{name},); x", f"(*const {type_},)")
        case ["field", name, type_]:
            variant, _, field = name.rpartition(".")
            pattern = f"{owner.path}{'::' if variant else ''}{variant} {{ {field}: value, .. }}"
            body = f"let {pattern} = x else {{ loop {{}} }}; let found = type_of(value);"
            return _function(owner, "x: &Self", f"{body} let _: PhantomData<{type_}> = found;")
        case ["literal", shape]:
            return _literal(owner, shape)
        case ["match", names]:
            variants = [name for name in names.strip("{ }").split(", ") if name]
            imports = comma_list(*(f"{name} as _" for name in variants if name != "_"))
            arms = " ".join("_ => {}" if name == "_" else f"{owner.path}::{name} {{ .. }} => {{}}" for name in variants)
            return f"use {owner.path}::{{{imports}}}; " + _function(owner, "x: Self", f"match x {{ {arms} }}")
        case ["impl", trait]:
            parameters, bounds = owner.parameters, owner.bounds
            return (
                f"trait Check<{parameters}> where Self: {trait}, {bounds} {{}} "
                f"impl<{parameters}> Check<{comma_list(*_names(parameters))}> for () where {bounds} {{}}"
            )
        case ["dyn"]:
            return _function(owner, f"_: &dyn {owner.name}", "")
        case ["implement", *members]:
            return _implementation(owner, members)
        case [kind, *columns] if "fn" in kind.split():
            return _call(owner, kind.split(), *columns)
    raise SystemExit(f"invalid entry: {entry}")


def _function(owner: Owner, inputs: str, body: str, output: str = "()", head: str = "fn check") -> str:
    return f"{head}<{owner.parameters}>({inputs}) -> {output} where {owner.bounds} {{ {body} }}"


def _names(parameters: str) -> list[str]:
    return [name.removeprefix("const ").partition(":")[0] for name in parameters.split(", ") if name]


def _type_names(parameters: str) -> list[str]:
    return [name for name in parameters.split(", ") if name.isidentifier()]


def _member(owner: Owner, name: str) -> str:
    return f"<{owner.name}>::{name}" if re.search("[< ]", owner.name) else f"{owner.name}::{name}"


def _literal(owner: Owner, shape: str) -> str:
    expression = re.sub(r"([\w#]+)(?=,| })", r"\1: any()", shape) if "{" in shape else re.sub(r"\b_\b", "any()", shape)
    expression = re.sub("^Self", owner.path, expression).replace("..", "..any::<Self>()")
    return _function(owner, "", expression, "Self")


def _call(
    owner: Owner, words: list[str], name: str, inputs: str, output: str = "", parameters: str = "", bounds: str = ""
) -> str:
    """A function with the released signature that forwards to the current one. The tuple prevents coercions."""
    declared = comma_list(owner.parameters, parameters).split(", ")
    lifetimes_first = sorted(declared, key=lambda parameter: not parameter.startswith("'"))
    scope = Owner(owner.name, comma_list(*lifetimes_first), comma_list(owner.bounds, bounds))
    types = _split(inputs[1:-1].removeprefix("self: "))
    arguments = [f"any::<{type_}>()" if INFERRED.search(type_) else f"a{index}" for index, type_ in enumerate(types)]
    signature = comma_list(*(f"a{index}: {type_}" for index, type_ in enumerate(types) if not INFERRED.search(type_)))
    explicit = [each for each in _names(parameters) if not each.startswith("'")]
    name += f"::<{comma_list(*explicit)}>"
    call = f"{_member(owner, name)}({comma_list(*arguments)})"
    wait = ".await" if "async" in words else ""
    body = f"let x = ({call}{wait},); x"
    if inputs.startswith("(self: "):
        body = f"if false {{ std::mem::forget(a0.{name}({comma_list(*arguments[1:])})); loop {{}} }} {body}"
    head = " ".join(words[: words.index("fn") + 1])
    if output == "!":
        return _function(scope, signature, call + wait, "!", f"{head} check")
    result = f"({output or '()'},)"
    if INFERRED.search(output):
        body, result = f"let _: {result} = {{ {body} }};", "()"
    code = _function(scope, signature, body, result, f"{head} check")
    if "Send" in words:
        thread_safe = (f"{each}: Send + Sync" for each in _type_names(scope.parameters))
        scope = Owner(scope.name, scope.parameters, comma_list(scope.bounds, *thread_safe))
        signature = signature.replace("impl ", "impl Send + Sync + ")
        code += _function(scope, signature, f"require_send({call})", head=" unsafe fn check_send")
    return code


def _split(types: str) -> list[str]:
    """Splits at the commas outside brackets."""
    parts, depth = [""], 0
    for token in re.findall("->|, |.", types):
        depth += (token in ("<", "(", "[")) - (token in (">", ")", "]"))
        if token == ", " and depth == 0:
            parts.append("")
        else:
            parts[-1] += token
    return parts if types else []


def _implementation(owner: Owner, members: list[str]) -> str:
    """Implements a trait for a type about which only the released supertraits are known."""
    types = comma_list(*_type_names(owner.parameters), "Unknown")
    definitions = []
    for member in members:
        if member.startswith("type "):
            definitions.append(f"{member};")
        elif member.startswith("const "):
            definitions.append(f"{member} = panic!();")
        else:
            definitions.append(member + (" { async { loop {} } }" if "-> impl Future" in member else " { loop {} }"))
    return (
        f"struct User<{types}>(PhantomData<({types},)>); "
        f"impl<{comma_list(owner.parameters, 'Unknown')}> {owner.name} for User<{types}> "
        f"where {owner.bounds} {{ {' '.join(definitions)} }}"
    )
