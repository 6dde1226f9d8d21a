"""Rewrites the flags in messages of `stevedore load` as arguments of `load`."""

import re
import shlex

_SWITCHES = "allow-unrelated-files|dry-run|evolve|force|no-create|replace|strict|with-ties"
_OPTIONS = (
    "connection|database|delete-when|exclude|format-options|format|header|idempotency-key|into|key|max-tables|name"
    "|on-change|on-error|on-warning|partition-by|rejects|rescued-data-column|sequence-by|tables|types"
)
_QUOTED = r"""(?:'[^']*'|"(?:[^"\\]|\\.)*")+"""
# An option is followed by its value, or by the rest of a sentence.
_PLAIN_VALUES = {
    "format": r"csv|tsv|fixed_width|ndjson|json|xml|xlsx|parquet|orc|avro|arrow_stream|arrow",
    "max-tables": r"\d+",
    "on-change": r"skip|replace|append|error",
    "on-error": r"(?:abort|continue|skip_\w+)\w*%?",
    "on-warning": r"abort|continue|skip_file",
    "types": r"\S+=\w+",
}
_FLAG = re.compile(rf"(?<![\w'\"-])--(?:(?P<switch>{_SWITCHES})|(?P<option>{_OPTIONS}))(?![\w-])")
# A comma in parentheses belongs to a type.
_TYPE_SEPARATOR = re.compile(r",(?![^()]*\))")


def with_arguments(text: str) -> str:
    """`--force --on-change replace` becomes `force=True, on_change='replace'`."""
    parts: list[str] = []
    position = 0
    while flag := _FLAG.search(text, position):
        between = text[position : flag.start()]
        parts.append(", " if parts and between == " " else between)
        argument, length = _argument(flag, text[flag.end() :])
        parts.append(argument)
        position = flag.end() + length
    return "".join(parts) + text[position:]


def _argument(flag: re.Match[str], rest: str) -> tuple[str, int]:
    """Returns the argument, and the length of its value in `rest`."""
    name = flag[0].removeprefix("--").replace("-", "_")
    if flag["switch"]:
        return f"{name}=True", 0
    if name == "header":
        stated = re.match(r"=(yes|no)", rest)
        return f"header={not stated or stated[1] == 'yes'}", stated.end() if stated else 0
    plain = _PLAIN_VALUES.get(flag["option"], r"[A-Z]{2,}")
    found = re.match(rf" ({_QUOTED}|(?:{plain})(?!\w))", rest)
    if not found:
        return f"`{name}`", 0
    # Unlike a shell, shlex keeps the backslash before these characters.
    value = "".join(shlex.split(re.sub(r"\\([$`])", r"\1", found[1])))
    if name == "types":
        return f"types={dict(part.partition('=')[::2] for part in _TYPE_SEPARATOR.split(value))!r}", found.end()
    return f"{name}={value if name == 'max_tables' else repr(value)}", found.end()
