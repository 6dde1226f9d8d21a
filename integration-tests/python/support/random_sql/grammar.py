"""A typed grammar of SQL: draws trees, renders them in two dialects, and proposes smaller trees.

A form is one line of SQL with holes:

    {int}            a tree of that kind
    {ASC|DESC}       one of these strings
    {0}              the same as the first hole
    a => b           DuckDB spells `a` as `b`, which refers to the holes of `a` by number
    $T               each of the types that the form is added for
    `i`              a column, which a route may replace with a constant or a file's field
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from random import Random

HOLE = re.compile(r"\{([a-z_.]+|[^{}]*\|[^{}]*)\}")
NUMBERED_HOLE = re.compile(r"\{(\d+)\}")
LEAF_PROBABILITY = 0.2


@dataclass(frozen=True)
class Form:
    sql: str
    reference_sql: str
    holes: tuple[str, ...] = ()

    @staticmethod
    def parse(line: str) -> "Form":
        sql, _, reference_sql = line.partition(" => ")
        holes = tuple(HOLE.findall(sql))
        numbers = iter(range(len(holes)))
        sql = HOLE.sub(lambda _: f"{{{next(numbers)}}}", sql)
        return Form(sql, reference_sql or sql, holes)


@dataclass(frozen=True)
class Tree:
    kind: str
    form: Form
    children: tuple["Tree", ...] = ()

    def sql(self, reference: bool = False) -> str:
        template = self.form.reference_sql if reference else self.form.sql
        return NUMBERED_HOLE.sub(lambda hole: self.children[int(hole[1])].sql(reference), template)

    def nodes(self) -> Iterator["Tree"]:
        yield self
        for child in self.children:
            yield from child.nodes()

    def size(self) -> tuple[int, int]:
        return sum(1 for _ in self.nodes()), len(self.sql())


class Grammar:
    def __init__(self) -> None:
        # The variants of one line share its probability.
        self.forms: dict[str, dict[str, list[Form]]] = defaultdict(dict)
        self.leaves: dict[str, dict[str, list[Form]]] = defaultdict(dict)

    def add(self, kind: str, lines: str, types: Iterable[str] = ("",), leaf: bool = False) -> None:
        """Adds one form per line. Leaves end the recursion, and the first leaf of a kind should be its simplest."""
        for name in types:
            forms = (self.leaves if leaf else self.forms)[kind.replace("$T", name)]
            for line in lines.strip().splitlines():
                line = " ".join(line.split())
                forms.setdefault(line, []).append(Form.parse(line.replace("$T", name)))

    def draw(self, random: Random, kind: str, depth: int) -> Tree:
        if "|" in kind:
            return Tree(kind, Form.parse(random.choice(kind.split("|"))))
        forms, leaves = self.forms[kind], self.leaves[kind]
        lines = (leaves or forms) if depth <= 0 else (forms or leaves)
        form = random.choice(random.choice(list(lines.values())))
        # A kind without leaves, such as a window frame, is a part of its parent's level.
        return self.fill(random, kind, form, depth - bool(leaves))

    def fill(self, random: Random, kind: str, form: Form, depth: int) -> Tree:
        """Draws a tree of at most this depth for each hole."""
        depths = [0 if random.random() < LEAF_PROBABILITY else depth for _ in form.holes]
        return Tree(kind, form, tuple(self.draw(random, *hole) for hole in zip(form.holes, depths, strict=True)))

    def simplest(self, kind: str) -> Tree:
        if "|" in kind:
            return Tree(kind, Form.parse(kind.split("|")[0]))
        form = next(iter((self.leaves[kind] or self.forms[kind]).values()))[0]
        return Tree(kind, form, tuple(map(self.simplest, form.holes)))

    def smaller(self, tree: Tree) -> Iterator[Tree]:
        """Smaller trees of the same kind, each with one node replaced."""
        for other in (self.simplest(tree.kind), *tree.nodes()):
            if other.kind == tree.kind and other.size() < tree.size():
                yield other
        for index, child in enumerate(tree.children):
            for other in self.smaller(child):
                yield replace(tree, children=(*tree.children[:index], other, *tree.children[index + 1 :]))
