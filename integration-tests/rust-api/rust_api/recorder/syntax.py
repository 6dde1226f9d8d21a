"""Prints rustdoc's types and generics as Rust, with public paths."""

from collections.abc import Callable
from copy import deepcopy
from dataclasses import dataclass, replace

from ..entries import Owner, comma_list
from .rustdoc import Crate, Json, tagged


def angled(*arguments: str) -> str:
    return f"<{comma_list(*arguments)}>" if any(arguments) else ""


@dataclass(frozen=True)
class Printer:
    crate: Crate
    name_of: Callable[[Crate, int], str]
    elided_lifetime: str = "'_"

    def eliding(self, lifetime: str) -> "Printer":
        return replace(self, elided_lifetime=lifetime)

    def type(self, node: Json) -> str:
        kind, inner = tagged(node)
        match kind:
            case "resolved_path":
                return self.path(inner)
            case "generic" | "primitive":
                return "!" if inner == "never" else str(inner)
            case "tuple":
                return f"({comma_list(*map(self.type, inner))}{',' if len(inner) == 1 else ''})"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {inner['len']}]"
            case "borrowed_ref":
                lifetime = f"{self._lifetime(inner['lifetime'])} ".removeprefix("'_ ")
                return f"&{lifetime}{'mut ' if inner['is_mutable'] else ''}{self._pointee(inner['type'])}"
            case "raw_pointer":
                return f"*{'mut' if inner['is_mutable'] else 'const'} {self._pointee(inner['type'])}"
            case "impl_trait":
                return f"impl {self.bounds(inner)}"
            case "dyn_trait":
                bounds = [_binder(each) + self.path(each["trait"]) for each in inner["traits"]]
                return "dyn " + " + ".join(bounds + ([self._lifetime(inner["lifetime"])] if inner["lifetime"] else []))
            case "function_pointer":
                signature = self._callable([type_ for _, type_ in inner["sig"]["inputs"]], inner["sig"]["output"])
                return f"{_binder(inner)}{'unsafe ' if inner['header']['is_unsafe'] else ''}fn{signature}"
            case "qualified_path":
                base = self.type(inner["self_type"])
                # For the shorthand `T::Item`, rustdoc omits the trait's name and arguments.
                if inner["trait"] and inner["trait"]["path"]:
                    base = f"<{base} as {self.path(inner['trait'])}>"
                return f"{base}::{inner['name']}{self._arguments(inner['args'])}"
        raise SystemExit(f"unsupported type in rustdoc's output: {node}")

    def path(self, node: Json, *constraints: str) -> str:
        return self.name_of(self.crate, node["id"]) + self._arguments(node["args"], *constraints)

    def bounds(self, nodes: list[Json]) -> str:
        parts = []
        for kind, inner in map(tagged, nodes):
            if kind == "trait_bound":
                parts.append(_binder(inner) + ("?" if inner["modifier"] == "maybe" else "") + self.path(inner["trait"]))
            elif kind == "outlives":
                parts.append(self._lifetime(inner))
            else:
                parts.append(f"use<{comma_list(*(self._lifetime(tagged(each)[1]) for each in inner))}>")
        return " + ".join(parts)

    def generics(self, node: Json) -> tuple[str, str]:
        """The parameters, and all of their bounds as the content of a where clause."""
        parameters, bounds = [], []
        for parameter in node["params"]:
            name, (kind, inner) = parameter["name"], tagged(parameter["kind"])
            if kind == "const":
                parameters.append(f"const {name}: {self.type(inner['type'])}")
            elif not inner.get("is_synthetic") and name != "'_":
                parameters.append(name)
                bounds.append((name, self.bounds(inner["bounds"]) if kind == "type" else " + ".join(inner["outlives"])))
        for kind, inner in map(tagged, node["where_predicates"]):
            if kind == "bound_predicate":
                subject = self.type(_qualified(inner["type"], node["where_predicates"]))
                bounds.append((_binder(inner) + subject, self.bounds(inner["bounds"])))
            else:
                bounds.append((inner["lifetime"], " + ".join(inner["outlives"])))
        return comma_list(*parameters), comma_list(*(f"{subject}: {bound}" for subject, bound in bounds if bound))

    def owner(self, path: str, generics: Json) -> Owner:
        return Owner(path + angled(*(parameter["name"] for parameter in generics["params"])), *self.generics(generics))

    def _lifetime(self, name: str | None) -> str:
        return self.elided_lifetime if name is None or name == "'_" else name

    def _pointee(self, node: Json) -> str:
        text = self.type(node)
        return f"({text})" if "impl_trait" in node or ("dyn_trait" in node and " + " in text) else text

    def _callable(self, inputs: list[Json], output: Json | None) -> str:
        printer = self.eliding("'_")
        return f"({comma_list(*map(printer.type, inputs))})" + (f" -> {printer.type(output)}" if output else "")

    def _arguments(self, node: Json | None, *constraints: str) -> str:
        if node is None:
            return angled(*constraints)
        style, content = tagged(node)
        if style == "parenthesized":
            return self._callable(content["inputs"], content["output"])
        parts = []
        for kind, inner in map(tagged, content["args"]):
            if kind == "const":
                parts.append(inner["expr"])
            else:
                parts.append(self.type(inner) if kind == "type" else self._lifetime(inner))
        for constraint in content["constraints"]:
            kind, inner = tagged(constraint["binding"])
            value = f" = {self.type(inner['type'])}" if kind == "equality" else f": {self.bounds(inner)}"
            parts.append(constraint["name"] + value)
        return angled(*parts, *constraints)


def _binder(node: Json) -> str:
    names = [parameter["name"] for parameter in node["generic_params"]]
    return f"for{angled(*names)} " if names else ""


def _qualified(node: Json, predicates: list[Json]) -> Json:
    """Expands `T::Error` to `<T as Trait>::Error`, since a method's bounds can make the shorthand ambiguous."""
    projection = node.get("qualified_path")
    if projection and not projection["trait"]["path"]:
        for _, predicate in map(tagged, predicates):
            if predicate.get("type") == projection["self_type"]:
                for kind, bound in map(tagged, predicate["bounds"]):
                    if kind == "trait_bound" and bound["trait"]["id"] == projection["trait"]["id"]:
                        trait = deepcopy(bound["trait"])
                        if trait["args"]:
                            tagged(trait["args"])[1]["constraints"] = []
                        return {"qualified_path": projection | {"trait": trait}}
    return node
