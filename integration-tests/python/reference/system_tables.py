"""The page with the columns of the system tables."""

from adbc_driver_manager.dbapi import Connection

from reference.markdown import code, table, whole_page
from stevedore_server import run

INTRODUCTION = "[System tables](../guide/system-tables.md) explains what the tables contain, and how to filter them."


def render_page(connection: Connection) -> str:
    blocks = [INTRODUCTION]
    for database in ("system", "information_schema"):
        for name in sorted(row["name"] for row in run(connection, f"SHOW TABLES FROM {database}")):
            blocks += [f"## {database}.{name}", column_table(connection, f"{database}.{name}")]
    return whole_page("Columns of system tables", "the output of DESC", blocks)


def column_table(connection: Connection, name: str) -> str:
    return table(["Column", "Type"], [[code(row["Field"]), row["Type"]] for row in run(connection, f"DESC {name}")])
