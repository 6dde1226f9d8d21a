"""Tables, escaping, and the marks of generated text."""

import re
from collections.abc import Iterable, Mapping, Sequence

REGENERATE = "cargo build -p stevedore && integration-tests/python/run module reference"
PAGE_MARK = "<!-- Generated page"
SECTION = re.compile(r"^<!-- Generated: ([^.]+)\..*?^<!-- End of generated text -->$", re.MULTILINE | re.DOTALL)
# Parts of a description that are typed literally, or that Markdown would interpret.
LITERAL = re.compile(
    r"""
    `[^`]*`
    | (?<!\w)'[^']*'(?!\w)
    | "[^"]*"
    | (?<![\w-])--[a-z][a-z-]*
    | [^\s(]*(?:://|[*\\<$@])(?:[^\s,;)]*[^\s,;).])?
    """,
    re.VERBOSE,
)


def code(text: str) -> str:
    return f"`{text}`" if text else ""


def code_list(texts: Iterable[str]) -> str:
    return ", ".join(map(code, texts))


def prose(text: str) -> str:
    """Plain text as Markdown."""
    return LITERAL.sub(lambda literal: code(literal[0].strip("`")), text)


def sentence(text: str) -> str:
    """Plain text as Markdown, with a capital letter and a full stop."""
    return prose(text[0].upper() + text[1:]).removesuffix(".") + "." if text else ""


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = ["| " + " | ".join(cell.replace("|", r"\|") for cell in row) + " |" for row in [header, *rows]]
    lines.insert(1, "|" + "---|" * len(header))
    return "\n".join(lines)


def whole_page(title: str, source: str, blocks: Iterable[str]) -> str:
    mark = f"{PAGE_MARK}. Do not edit it; change its source, and run: {REGENERATE} -->"
    return "\n\n".join([f"# {title}", mark, f"*This page is generated from {source}.*", *blocks]) + "\n"


def replace_sections(page: str, sections: Mapping[str, str], instruction: str) -> str:
    """Replaces the text between each `<!-- Generated: NAME. -->` and `<!-- End of generated text -->`."""
    names = SECTION.findall(page)
    if sorted(names) != sorted(sections):
        raise ValueError(f"the page must have the generated sections {list(sections)}, but has {names}")

    def render(section: re.Match[str]) -> str:
        mark = f"<!-- Generated: {section[1]}. {instruction}, and run: {REGENERATE} -->"
        return f"{mark}\n\n{sections[section[1]]}\n\n<!-- End of generated text -->"

    return SECTION.sub(render, page)


def written_text(page: str) -> str:
    """A page without its generated parts."""
    return "" if PAGE_MARK in page else SECTION.sub("", page)
