"""Says what to write instead of the arguments and habits of pandas and DuckDB."""

import functools
import inspect
from collections.abc import Callable
from typing import ParamSpec, TypeVar

from ._frames import is_frame

_Arguments = ParamSpec("_Arguments")
_Returned = TypeVar("_Returned")

_HINTS = {
    "if_exists mode overwrite": "a load appends; replace=True replaces all rows, and key='id' keeps one row per key",
    "sheet sheet_name": """use format_options="SHEET = 'name'", or tables="{table}" for a table of each sheet""",
    "sep delim delimiter separator": """it is detected; to set it, use format_options="FIELD_DELIMITER = ';'\"""",
    "decimal": """it is detected; to set it, use format_options="DECIMAL_SEPARATOR = ','\"""",
    "encoding": """it is detected; to set it, use format_options="ENCODING = 'latin1'\"""",
    "na_values null_values nullstr": """use format_options="NULL_IF = ('NA')\"""",
    "skiprows skip skip_rows": 'use format_options="SKIP_HEADER = 2"',
    "dtype columns schema": "use types={'zip': 'VARCHAR'}",
    "primary_key merge_key unique_key": "use key='id'",
    "table table_name": "use into='name'",
    "index": "omit it: an unnamed integer index is dropped, and any other becomes a column",
    "params": "use parameters=[…], with a ? for each",
    "data_dir address": "call this on the result of stevedore_load.connect(…), which takes that argument",
}


def explain_guesses(function: Callable[_Arguments, _Returned]) -> Callable[_Arguments, _Returned]:
    """Adds a hint to the error for some keyword arguments that `function` does not have."""
    known = inspect.signature(function).parameters
    hints = {name: hint for names, hint in _HINTS.items() for name in names.split() if name not in known}

    @functools.wraps(function)
    def checked(*arguments: _Arguments.args, **keywords: _Arguments.kwargs) -> _Returned:
        if name := next((name for name in keywords if name in hints), None):
            raise TypeError(f"{function.__name__}() got an unexpected keyword argument '{name}'; {hints[name]}")
        return function(*arguments, **keywords)

    return checked


def hint_for_frame(message: str) -> str | None:
    """For the error about a missing table, if the caller has a data frame of that name."""
    caller = inspect.currentframe()
    while caller is not None and caller.f_globals.get("__name__", "").split(".")[0] in (__package__, "contextlib"):
        caller = caller.f_back
    variables = {**caller.f_globals, **caller.f_locals} if caller else {}
    names = (name for name, value in variables.items() if f".{name.lower()}'" in message and is_frame(value))
    name = next(names, None)
    return name and f"SQL does not see Python's variables; first call load({name}, into={name!r})"
