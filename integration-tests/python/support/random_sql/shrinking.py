"""Reduces a failing case to few expressions, small trees and few rows."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import TypeVar

from support.random_sql.comparison import Case, Comparison, Failure
from support.random_sql.expressions import STORED_TYPES
from support.random_sql.generator import GRAMMAR, as_result
from support.random_sql.grammar import Tree

Item = TypeVar("Item")


def shrink(comparison: Comparison, failure: Failure, candidates: Callable[[Case], Iterator[Case]]) -> Failure:
    """Follows the candidates that still fail. A wrong result is never exchanged for an error."""
    tried = {str(failure.case)}
    while True:
        for case in candidates(failure.case):
            if str(case) in tried:
                continue
            tried.add(str(case))
            smaller = comparison.failure(case)
            if smaller and (failure.is_error or not smaller.is_error):
                failure = smaller
                break
        else:
            return failure


def sublists(items: Sequence[Item]) -> Iterator[list[Item]]:
    """The items without one half, then without one quarter, and so on."""
    size = len(items) // 2
    while size:
        for start in range(0, len(items), size):
            yield [*items[:start], *items[start + size :]]
        size //= 2


def fewer_trees(case: Case) -> Iterator[Case]:
    return (replace(case, trees=tuple(trees)) for trees in sublists(case.trees))


def smaller_trees(case: Case) -> Iterator[Case]:
    for index, tree in enumerate(case.trees):
        for other in sorted([*standalone_parts(tree), *GRAMMAR.smaller(tree)], key=Tree.size):
            yield replace(case, trees=(*case.trees[:index], other, *case.trees[index + 1 :]))


def standalone_parts(tree: Tree) -> list[Tree]:
    """The descendants that the tree's route can run in its place."""
    parts = [part for part in map(as_result, tree.nodes()) if part.size() < tree.size()]
    if tree.kind == "filter":
        return [replace(part, kind="filter") for part in parts if part.kind == "bool"]
    if tree.kind in STORED_TYPES:
        return [part for part in parts if part.kind in STORED_TYPES]
    return [part for part in parts if part.kind.startswith(("rows.", "query"))]


def fewer_rows(case: Case) -> Iterator[Case]:
    for table, rows in case.tables.items():
        for fewer in [rows[:1], *sublists(rows)]:
            yield replace(case, tables={**case.tables, table: fewer})
