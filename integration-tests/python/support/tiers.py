"""Costly tests run a subset of their cases, unless STEVEDORE_TEST_FULL=1."""

import os
from typing import TypeVar

FULL = os.environ.get("STEVEDORE_TEST_FULL") == "1"

T = TypeVar("T")


def if_full(*cases: T) -> tuple[T, ...]:
    return cases if FULL else ()
