"""MkDocs hooks that build the site from Markdown that is written to be read in the repository."""

import logging
import os
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[2]
# Files outside docs/, and their paths in the site.
INCLUDED = {
    "README.md": "about.md",
    "CHANGELOG.md": "changelog.md",
    "CONTRIBUTING.md": "contributing.md",
    "SECURITY.md": "security-policy.md",
    "fuzz/README.md": "internals/fuzzing.md",
    "integration-tests/python/README.md": "internals/client-tests.md",
    "integration-tests/rust-api/README.md": "internals/rust-api.md",
    "coordinator/console/assets/logo.svg": "images/logo.svg",
}
EXAMPLE = ROOT / "deploy/example"
EXAMPLE_PAGE = "how-to/deploy-example.md"
CODE_BLOCK = re.compile(r"(^ *```.*?^ *```$)", re.MULTILINE | re.DOTALL)
RELATIVE_LINK = re.compile(r"\[([^\[\]]*)\]\(([^):#\s]+)(#[^)\s]*)?\)")
GITHUB_WARNING = re.compile(r"^> \[!WARNING\]\n((?:>.*\n)+)", re.MULTILINE)
REMOTE_RESOURCE = re.compile(r'<(?:script|link|img|iframe)\b[^>]*\b(?:src|href)="((?:https?:)?//[^"]*)')

log = logging.getLogger("mkdocs.hooks")


def on_files(files: Files, config: MkDocsConfig) -> None:
    for source, path in INCLUDED.items():
        files.append(File.generated(config, path, abs_src_path=str(ROOT / source)))
    files.append(File.generated(config, EXAMPLE_PAGE, content=render_example()))


def render_example() -> str:
    """Readers of the site have no checkout, so it shows the scripts that the guides tell them to copy."""
    sections = ["# The example deployment\n\nThese are the scripts in `deploy/example`.\n"]
    for script in sorted(EXAMPLE.glob("*.sql")):
        sections.append(f"## {script.name}\n\n```sql\n{script.read_text(encoding='utf-8')}```\n")
    return "\n".join(sections)


def to_admonition(warning: re.Match[str]) -> str:
    return "!!! warning\n\n" + re.sub(r"(?m)^> ?", "    ", warning[1])


def on_page_markdown(markdown: str, page: Page, files: Files, **_: object) -> str:
    site_paths = {Path(file.abs_src_path).resolve(): file.src_uri for file in files if file.abs_src_path}
    site_paths[EXAMPLE] = EXAMPLE_PAGE

    def site_link(link: re.Match[str]) -> str:
        """MkDocs checks the links within the site. A link to another file of the repository becomes its path."""
        text, path, anchor = link.groups("")
        target = (Path(page.file.abs_src_path).parent / path).resolve()
        if target in site_paths:
            return f"[{text}]({os.path.relpath(site_paths[target], Path(page.file.src_uri).parent)}{anchor})"
        if anchor or not target.exists():
            log.warning("%s links to '%s%s', which is not in the manual", page.file.src_uri, path, anchor)
        source = os.path.relpath(target, ROOT)
        return f"`{source}`" if source.endswith(text.strip("`/")) else f"{text} (`{source}`)"

    parts = CODE_BLOCK.split(markdown)
    parts[::2] = [RELATIVE_LINK.sub(site_link, prose) for prose in parts[::2]]
    parts[::2] = [GITHUB_WARNING.sub(to_admonition, prose) for prose in parts[::2]]
    # The word after a block's language, as in "sql no-run", is for the tests.
    parts[1::2] = [re.sub(r"\A( *```\w+) .*", r"\1", block) for block in parts[1::2]]
    return "".join(parts)


def on_page_content(html: str, **_: object) -> str:
    """Unescapes `|` in the code of table cells, as GitHub does."""
    return re.sub(r"<td>.*?</td>", lambda cell: cell[0].replace(r"\|", "|"), html)


def on_post_page(html: str, page: Page, **_: object) -> None:
    for url in REMOTE_RESOURCE.findall(html):
        log.warning("%s loads '%s' from another host", page.file.src_uri, url)
