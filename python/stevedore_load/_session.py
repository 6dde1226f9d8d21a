"""How USE and SET apply to a load, which runs in another process with a session of its own."""

import json
import re

from ._errors import StevedoreError

LOAD_SETTINGS = {
    "timezone": "UTC",
    "numeric_cast_option": "rounding",
    "statement_timeout": "0",
    "warehouse": "default",
}
"""The settings that affect a load, with their defaults."""


def inherited_options(session: dict[str, str], into: str, database: str | None) -> dict[str, str]:
    """The options of `stevedore load` that make it follow the session."""
    if "active_roles" not in session:
        raise StevedoreError("invalid_input", "use_session needs an open session")
    inherited = {"roles": json.loads(session["active_roles"]), "settings": _changed_settings(session)}
    options = {"--inherited-session": json.dumps(inherited)}
    current = _current_database(session)
    catalog, has_catalog, _ = current.partition(".")
    qualifiers = re.sub(r'"[^"]*"', "", into).count(".")
    if database is None and qualifiers == 0:
        options["--database"] = _quoted(current)
    elif database is None and qualifiers == 1 and has_catalog:
        options["--into"] = f"{_quoted(catalog)}.{into}"
    return options


def ignored_state(session: dict[str, str], into: str, database: str | None) -> list[str]:
    """A warning for each part of the session that would have changed the load."""
    ignored = [f"SET {name}" for name in _changed_settings(session)]
    if session.get("active_roles", "{}") != "{}":
        ignored.append("SET ROLE or SET SECONDARY ROLES")
    warnings = [f"{statement} does not apply to load; pass use_session=True to apply it" for statement in ignored]
    current = _current_database(session)
    if database is None and current != "default" and "." not in into:
        warnings.append(
            f"USE does not apply to load, so the table is default.{into}; pass database={current!r} to load there"
        )
    elif database is None and "." in current and into.count(".") == 1:
        warnings.append(f"USE CATALOG does not apply to load, so the table is default.{into}; pass use_session=True")
    return warnings


def _changed_settings(session: dict[str, str]) -> dict[str, str]:
    return {name: session[name] for name, default in LOAD_SETTINGS.items() if session.get(name, default) != default}


def _current_database(session: dict[str, str]) -> str:
    """`database`, or `catalog.database` in an external catalog."""
    schema = session.get("schema", "default")
    catalog = session.get("catalog", "stevedore")
    return schema if catalog == "stevedore" else f"{catalog}.{schema}"


def _quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'
