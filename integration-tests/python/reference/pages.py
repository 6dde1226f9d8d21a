"""Which page each generator writes."""

from pathlib import Path

from adbc_driver_manager.dbapi import Connection

from reference import codes, commands, configuration, metrics, options, python_module, settings, system_tables
from reference.help_text import read_commands
from reference.rust_source import ROOT

DOCS = ROOT / "docs"


def generate_pages(connection: Connection) -> dict[Path, str]:
    """The current text of each page that is generated, wholly or in part. `connection` leads to an empty server."""
    help_texts = read_commands()
    errors_page = DOCS / "guide/errors.md"
    settings_page = DOCS / "guide/settings.md"
    configuration_page = DOCS / "operator/configuration.md"
    monitoring_page = DOCS / "operator/monitoring.md"
    format_rows = options.render_format_rows(connection)
    pages = {
        DOCS / "reference/commands.md": commands.render_page(help_texts),
        DOCS / "reference/options.md": options.render_page(format_rows),
        DOCS / "reference/python.md": python_module.render_page(),
        DOCS / "reference/system-columns.md": system_tables.render_page(connection),
        errors_page: codes.update_page(errors_page.read_text("utf-8")),
        settings_page: settings.update_page(settings_page.read_text("utf-8"), connection),
        configuration_page: configuration.update_page(configuration_page.read_text("utf-8"), help_texts),
        monitoring_page: metrics.update_page(monitoring_page.read_text("utf-8")),
    }
    for name, table in options.topic_tables(format_rows).items():
        topic_page = DOCS / "guide" / name
        pages[topic_page] = options.update_page(topic_page.read_text("utf-8"), table)
    return pages
