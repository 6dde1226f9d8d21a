"""The tables of error and note codes.

The declaration of a code has no remedy. So the last column is written on the page itself, and kept from run to run.
"""

import re
from collections import defaultdict

from reference.markdown import SECTION, code, prose, replace_sections, table
from reference.rust_source import STRING, match_rows, read_block, string_value

SOURCE = "common/types/src/diagnostic/codes.rs"
ROW = rf'\w+ = "(\w+)", (\w+),\s+(?:lasting\(\d+\),\s+)?({STRING});'
GROUP_COMMENT = re.compile(r"(?:\A|\n\n)    // ([^.\n]+)\.\n")


def update_page(page: str) -> str:
    """The page has a section for each severity, and one for each group of errors. It omits former codes."""
    remedies = read_remedies(page)
    rows = defaultdict(list)
    ungrouped, *groups = GROUP_COMMENT.split(read_block(SOURCE, "\ncodes! {"))
    if ungrouped:
        raise ValueError(f"the codes in {SOURCE} must start with the comment of a group")
    for group, block in zip(groups[::2], groups[1::2], strict=True):
        for row in match_rows(ROW, block):
            name, severity, meaning = row.groups()
            if severity == "Former":
                continue
            section = group if severity == "Error" else severity
            rows[section].append([code(name), prose(string_value(meaning)), remedies.get(name, "")])
    sections = {name: table(["Code", "Meaning", "Remedy and details"], sorted(rows[name])) for name in rows}
    return replace_sections(page, sections, f"Edit only the last column here. For the others, change {SOURCE}")


def read_remedies(page: str) -> dict[str, str]:
    remedies = {}
    for section in SECTION.finditer(page):
        for row in re.findall(r"^\| `.*", section[0], re.MULTILINE):
            _, name, _, remedy, _ = re.split(r"(?<!\\)\|", row)
            remedies[name.strip(" `")] = remedy.strip().replace(r"\|", "|")
    return remedies
