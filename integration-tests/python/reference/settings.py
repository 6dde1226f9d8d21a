"""The table of session settings."""

from adbc_driver_manager.dbapi import Connection

from reference.markdown import code, replace_sections, sentence, table
from stevedore_server import run


def update_page(page: str, connection: Connection) -> str:
    settings = sorted(run(connection, "SHOW SETTINGS"), key=lambda setting: setting["name"])
    rows = [[code(each["name"]), code(each["default"] or "''"), sentence(each["description"])] for each in settings]
    sections = {"settings": table(["Setting", "Default", "Description"], rows)}
    return replace_sections(page, sections, "Change coordinator/bind/src/session/settings.rs")
