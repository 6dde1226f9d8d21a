"""Every row of the table in docs/how-to/load-by-producer.md, with `stevedore load` and with COPY INTO."""

import re
from pathlib import Path

import pytest

from support.data.producer_files import FILES, ROWS
from support.load_fixture import Loads

PAGE = (Path(__file__).parents[3] / "docs/how-to/load-by-producer.md").read_text("utf-8")
ROW = re.compile(r"^\| (.+?) \| .+ \| `(TYPE = .+?)`(?:, and `(.+)` on the COPY)? \|$", re.MULTILINE)
OPTIONS = {name: (file_format.replace(r"\|", "|"), options) for name, file_format, options in ROW.findall(PAGE)}


@pytest.mark.parametrize("producer", FILES | OPTIONS)
def test_files_load_without_options_and_with_the_documented_ones(loads: Loads, producer: str) -> None:
    loads.write(FILES[producer])
    loads.loaded()
    rows = [(*row[:-1], row[-1].date()) if producer == "mongoexport" else row for row in loads.rows()]
    assert rows == ROWS
    loads.create("id INT, part VARCHAR, price DOUBLE, day DATE")
    file_format, options = OPTIONS[producer]
    if "MANIFEST" in options:
        options += " ON_WARNING = ABORT EXCEPT (manifest)"
    assert loads.copied(file_format, options) == ROWS
