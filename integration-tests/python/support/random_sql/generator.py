"""The trees of a seed. Any `CYCLE` consecutive seeds use every form as the outermost one."""

from collections.abc import Iterator
from random import Random

from support.random_sql.expressions import ORDERED, STORED_TYPES, add_expressions
from support.random_sql.grammar import Form, Grammar, Tree
from support.random_sql.queries import add_queries

CYCLE = 3
GRAMMAR = Grammar()
add_expressions(GRAMMAR)
add_queries(GRAMMAR)

# How a VARIANT becomes a result that both engines spell alike.
CONVERSIONS = {
    "json_number": ("double", "{json_number}::DOUBLE"),
    "json_text": ("text", "{json_text}::VARCHAR"),
    "document": ("text", "({document}:s)::VARCHAR => ({0} ->> 's')"),
    "rows.json_number": ("query", "SELECT k, x::DOUBLE AS x FROM ({rows.json_number}) q"),
    "rows.json_text": ("query", "SELECT k, x::VARCHAR AS x FROM ({rows.json_text}) q"),
}


def as_result(tree: Tree) -> Tree:
    if tree.kind not in CONVERSIONS:
        return tree
    kind, line = CONVERSIONS[tree.kind]
    return Tree(kind, Form.parse(line), (tree,))


def variants_by_line(kinds: list[str]) -> list[list[tuple[str, Form]]]:
    lines: dict[str, list[tuple[str, Form]]] = {}
    for kind in kinds:
        for line, forms in GRAMMAR.forms[kind].items():
            lines.setdefault(line, []).extend((kind, form) for form in forms)
    return list(lines.values())


def expressions(random: Random, seed: int) -> Iterator[Tree]:
    """The seed's share of the forms of one type, and each generic form for two of its types."""
    lines = variants_by_line([*STORED_TYPES, "json_number", "json_text", "document"])
    specific = [line[0] for line in lines if len(line) == 1][seed % CYCLE :: CYCLE]
    generic = [variant for line in lines if len(line) > 1 for variant in random.sample(line, 2)]
    for kind, form in specific + generic:
        yield as_result(GRAMMAR.fill(random, kind, form, random.choice([0, 0, 1, 1, 2])))


def filters(random: Random, seed: int) -> Iterator[Tree]:
    for line in variants_by_line(["filter"])[seed % CYCLE :: CYCLE]:
        yield GRAMMAR.fill(random, *random.choice(line), random.choice([0, 1, 2]))


def queries(random: Random, seed: int) -> Iterator[Tree]:
    """The seed's share of the forms, each for one of its types."""
    for line in variants_by_line(["query", *(f"rows.{kind}" for kind in ORDERED)])[seed % 2 :: 2]:
        yield as_result(GRAMMAR.fill(random, *random.choice(line), random.choice([0, 1, 1, 2])))
