"""Prints the columns `file` and `row` of a table as PyIceberg reads them: a second reader for the soak.

Usage: python numbered_rows.py METADATA_LOCATION
"""

import json
import sys

from pyiceberg.table import StaticTable


def main(location: str) -> None:
    rows = StaticTable.from_metadata(location).scan(selected_fields=("file", "row")).to_arrow()
    json.dump([[row["file"], row["row"]] for row in rows.to_pylist()], sys.stdout)


if __name__ == "__main__":
    main(sys.argv[1])
