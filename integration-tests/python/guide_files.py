"""The manual's sample files, made by the scripts in docs/how-to/sample-files.md."""

import functools
import os
import re
import subprocess
import tempfile
from pathlib import Path

from stevedore_server import binary

PAGE = Path(__file__).resolve().parents[2] / "docs/how-to/sample-files.md"
DIRECTORY = "/tmp/stevedore-samples"
URL = f"fs://{DIRECTORY}/"
CUSTOMERS = ["Ada", "Grace", "Edsger", "Barbara"]


def orders(first, count):
    lines = ["id,customer,amount,placed_at"]
    for id in range(first, first + count):
        lines.append(f"{id},{CUSTOMERS[id % 4]},{id * 3 % 100}.{id % 100:02},2024-05-{id % 28 + 1:02} 10:00:00")
    return "\n".join(lines) + "\n"


@functools.cache
def contents():
    """Runs the page's scripts once, with only the binary and the system's tools on PATH."""
    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch).resolve() / "samples"
        text = PAGE.read_text("utf-8").replace(DIRECTORY, str(folder))
        scripts = dict(re.findall(r"^```(sh|python)\n(.*?)^```$", text, re.MULTILINE | re.DOTALL))
        environment = {"PATH": f"{Path(binary()).parent}:{os.defpath}"}
        subprocess.run(["sh", "-ec", scripts["sh"]], cwd=scratch, env=environment, check=True, timeout=120)
        exec(scripts["python"], {})
        return {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def write(folder):
    for name, content in contents().items():
        path = Path(folder, name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
