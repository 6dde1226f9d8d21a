"""The page of the Python module. Reads its source, because attribute docstrings do not exist at run time."""

import ast
import re
from collections.abc import Iterator
from itertools import pairwise

from reference.markdown import code, table, whole_page
from reference.rust_source import ROOT

PACKAGE = ROOT / "python/stevedore_load"
INTRODUCTION = """\
[Python](../guide/python.md) explains connections, data frames and dicts. Install pandas and Polars separately. Failures
raise [`StevedoreError`](#stevedoreerror), whose kinds and codes are those of [all errors](../guide/errors.md)."""
# A description continues on lines that are indented further.
ARGUMENT = re.compile(r"^    (\w+): (.*(?:\n     .*)*)", re.MULTILINE)
# A function with more arguments shows only the positional ones in its signature.
MAX_SIGNATURE_ARGUMENTS = 6

Definition = ast.FunctionDef | ast.ClassDef


def render_page() -> str:
    package = parse_module("__init__")
    definitions = read_exports(package)
    # The first paragraphs are a summary and an example for `help`.
    default_connection = docstring(package).split("\n\n")[-1]
    blocks = [INTRODUCTION, "## Functions", default_connection]
    for definition in definitions:
        if isinstance(definition, ast.FunctionDef):
            blocks += render_function(definition, f"### {definition.name}")
    for definition in definitions:
        if isinstance(definition, ast.ClassDef):
            blocks += render_class(definition)
    return whole_page("Python reference", "the docstrings of `stevedore_load`", blocks)


def parse_module(name: str) -> ast.Module:
    return ast.parse((PACKAGE / f"{name}.py").read_text("utf-8"))


def read_exports(package: ast.Module) -> list[Definition]:
    """The definitions of the names in `__all__`."""
    statements = list(package.body)
    exported = []
    for statement in package.body:
        if isinstance(statement, ast.ImportFrom) and statement.level == 1 and statement.module:
            statements += parse_module(statement.module).body
        elif isinstance(statement, ast.Assign) and ast.unparse(statement.targets[0]) == "__all__":
            exported = ast.literal_eval(statement.value)
    definitions = {statement.name: statement for statement in statements if isinstance(statement, Definition)}
    return [definitions[name] for name in exported]


def docstring(node: Definition | ast.Module) -> str:
    text = ast.get_docstring(node)
    if not text:
        raise ValueError(f"{getattr(node, 'name', 'the package')} has no docstring")
    return text


def render_class(definition: ast.ClassDef) -> Iterator[str]:
    yield f"## {definition.name}"
    yield docstring(definition)
    if attributes := list(attribute_rows(definition)):
        yield table(["Attribute", "Type", "Description"], attributes)
    for method in public_functions(definition):
        if not is_property(method):
            yield from render_function(method, f"### {definition.name}.{method.name}")
            for alias in aliases(definition, method.name):
                yield f"Alias: {code(alias)}."


def public_functions(definition: ast.ClassDef) -> list[ast.FunctionDef]:
    return [each for each in definition.body if isinstance(each, ast.FunctionDef) and not each.name.startswith("_")]


def is_property(method: ast.FunctionDef) -> bool:
    return "property" in map(ast.unparse, method.decorator_list)


def aliases(definition: ast.ClassDef, method: str) -> list[str]:
    assignments = [each for each in definition.body if isinstance(each, ast.Assign)]
    return [ast.unparse(each.targets[0]) for each in assignments if ast.unparse(each.value) == method]


def attribute_rows(definition: ast.ClassDef) -> Iterator[list[str]]:
    """Properties, and the attributes that are annotated in the class or in its constructor."""
    statements = list(definition.body)
    for member in definition.body:
        if isinstance(member, ast.FunctionDef) and member.name == "__init__":
            statements += member.body
    for statement, following in pairwise([*statements, None]):
        if isinstance(statement, ast.AnnAssign):
            name = ast.unparse(statement.target).removeprefix("self.")
            if not name.startswith("_"):
                yield [code(name), code(type_text(statement.annotation)), attribute_docstring(following)]
    for method in filter(is_property, public_functions(definition)):
        yield [code(method.name), code(type_text(method.returns)), one_line(docstring(method))]


def attribute_docstring(following: ast.stmt | None) -> str:
    if isinstance(following, ast.Expr) and isinstance(following.value, ast.Constant):
        return one_line(str(following.value.value))
    return ""


def render_function(function: ast.FunctionDef, heading: str) -> Iterator[str]:
    description, _, argument_section = docstring(function).partition("\n\nArgs:\n")
    yield heading
    yield f"```python\n{signature(function)}\n```"
    yield description
    if argument_section:
        yield argument_table(function, dict(ARGUMENT.findall(argument_section)))


def argument_table(function: ast.FunctionDef, descriptions: dict[str, str]) -> str:
    arguments = [each for each in function.args.args + function.args.kwonlyargs if each.arg != "self"]
    names = [argument.arg for argument in arguments]
    if names != list(descriptions):
        raise ValueError(f"{function.name} has the arguments {names}, but describes {list(descriptions)}")
    rows = [[code(each.arg), code(type_text(each.annotation)), one_line(descriptions[each.arg])] for each in arguments]
    return table(["Argument", "Type", "Description"], rows)


def signature(function: ast.FunctionDef) -> str:
    arguments = function.args
    required_count = len(arguments.args) - len(arguments.defaults)
    defaults = [None] * required_count + arguments.defaults
    parts = [part for part in map(argument_text, arguments.args, defaults) if part != "self"]
    if len(parts) + len(arguments.kwonlyargs) > MAX_SIGNATURE_ARGUMENTS:
        parts += ["*", "..."]
    elif arguments.kwonlyargs:
        parts += ["*", *map(argument_text, arguments.kwonlyargs, arguments.kw_defaults)]
    if arguments.kwarg:
        parts.append(f"**{arguments.kwarg.arg}")
    return f"{function.name}({', '.join(parts)}) -> {type_text(function.returns)}"


def argument_text(argument: ast.arg, default: ast.expr | None) -> str:
    return argument.arg if default is None else f"{argument.arg}={ast.unparse(default)}"


def type_text(annotation: ast.expr | None) -> str:
    """Without the quotes of forward references."""
    return ast.unparse(annotation).replace("'", "") if annotation else ""


def one_line(text: str) -> str:
    return " ".join(text.split())
