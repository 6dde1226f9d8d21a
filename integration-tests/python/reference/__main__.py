"""Writes the generated pages. Uses the binary in STEVEDORE_BIN, or else the debug build."""

import os
import tempfile
from pathlib import Path

from reference.pages import generate_pages
from reference.rust_source import ROOT
from stevedore_server import Server


def main() -> None:
    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
    os.environ.setdefault("STEVEDORE_BIN", str(target / "debug/stevedore"))
    with (
        tempfile.TemporaryDirectory() as directory,
        Server(Path(directory) / "data") as server,
        server.connect() as connection,
    ):
        pages = generate_pages(connection)
    for path, text in pages.items():
        if not path.exists() or path.read_text("utf-8") != text:
            path.write_text(text, "utf-8")
            print(f"wrote {path.relative_to(ROOT)}")


if __name__ == "__main__":
    main()
