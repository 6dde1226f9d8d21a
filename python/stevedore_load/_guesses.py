"""Says what to write instead of the arguments and habits of pandas and DuckDB."""

import difflib
import functools
import inspect
from collections.abc import Callable, Collection, Mapping
from typing import ParamSpec, TypeVar

from ._frames import is_frame

_Arguments = ParamSpec("_Arguments")
_Returned = TypeVar("_Returned")

# The default of 0.6 also pairs unrelated names.
_MIN_SIMILARITY = 0.8

_CONNECTION_HINTS = {
    "data_dir address": "call this on the result of stevedore_load.connect(…), which takes that argument",
}
_LOAD_HINTS = {
    "if_exists mode overwrite": "a load appends; replace=True replaces all rows, and key='id' keeps one row per key",
    "sheet sheet_name": """use format_options="SHEET = 'name'", or tables="{table}" for a table of each sheet""",
    "delim delimiter separator": "use sep=';'",
    "decimal": """it is detected; to set it, use format_options="DECIMAL_SEPARATOR = ','\"""",
    "null_values nullstr": "use na_values=['NA']",
    "skiprows skip skip_rows": 'use format_options="SKIP_HEADER = 2"',
    "dtype schema": "use types={'zip': 'VARCHAR'}",
    "columns column_names": "use names=['id', 'zip'] for files without a header, and types={'zip': 'VARCHAR'}",
    "primary_key merge_key unique_key": "use key='id'",
    "table table_name": "use into='name'",
    "index": "omit it: an unnamed integer index is dropped, and any other becomes a column",
}
_HINTS_BY_FUNCTION = {
    "load": _LOAD_HINTS | _CONNECTION_HINTS,
    "sql": {"params": "use parameters=[…], with a ? for each"} | _CONNECTION_HINTS,
}


def explain_guesses(function: Callable[_Arguments, _Returned]) -> Callable[_Arguments, _Returned]:
    """Reports all keyword arguments that `function` does not have, with hints. Python reports only the first."""
    known = inspect.signature(function).parameters.keys() - {"self"}
    grouped_hints = _HINTS_BY_FUNCTION.get(function.__name__, {})
    hints = {name: hint for names, hint in grouped_hints.items() for name in names.split()}

    @functools.wraps(function)
    def checked(*arguments: _Arguments.args, **keywords: _Arguments.kwargs) -> _Returned:
        unknown = [_describe_unknown(name, known, hints) for name in keywords if name not in known]
        if len(unknown) == 1:
            raise TypeError(f"{function.__name__}() got an unexpected keyword argument {unknown[0]}")
        if unknown:
            raise TypeError("\n  ".join([f"{function.__name__}() got unexpected keyword arguments:", *unknown]))
        return function(*arguments, **keywords)

    return checked


def _describe_unknown(name: str, known: Collection[str], hints: Mapping[str, str]) -> str:
    if name in hints:
        return f"'{name}'; {hints[name]}"
    if similar := difflib.get_close_matches(name, known, n=1, cutoff=_MIN_SIMILARITY):
        return f"'{name}'; did you mean '{similar[0]}'?"
    return f"'{name}'"


def hint_for_frame(message: str) -> str | None:
    """For the error about a missing table, if the caller has a data frame of that name."""
    caller = inspect.currentframe()
    while caller is not None and caller.f_globals.get("__name__", "").split(".")[0] in (__package__, "contextlib"):
        caller = caller.f_back
    variables = {**caller.f_globals, **caller.f_locals} if caller else {}
    names = (name for name, value in variables.items() if f".{name.lower()}'" in message and is_frame(value))
    name = next(names, None)
    return name and f"SQL does not see Python's variables; first call load({name}, into={name!r})"
