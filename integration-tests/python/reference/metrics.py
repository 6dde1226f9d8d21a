"""The tables of metrics."""

import re

from reference.markdown import code, prose, replace_sections, table
from reference.rust_source import STRING, match_rows, read_block, string_value

SOURCE = "common/server/src/metric_descriptions.rs"
ROW = rf"(counter|gauge|histogram)\(\s*({STRING}),\s*({STRING}),?\s*\),"
GROUP_COMMENT = re.compile(r"^    // ([^.\n]+)\.\n", re.MULTILINE)


def read_groups() -> dict[str, list[tuple[str, str, str]]]:
    """The signature, type and description of each metric, by the processes that serve it."""
    ungrouped, *parts = GROUP_COMMENT.split(read_block(SOURCE, "const METRICS: &[Description] = &["))
    if ungrouped:
        raise ValueError(f"the metrics in {SOURCE} must start with the comment of a group")
    groups = {}
    for group, block in zip(parts[::2], parts[1::2], strict=True):
        groups[group] = [(string_value(row[2]), row[1], string_value(row[3])) for row in match_rows(ROW, block)]
    return groups


def update_page(page: str) -> str:
    tables = []
    for group, metrics in read_groups().items():
        rows = [[code(signature), kind, prose(description)] for signature, kind, description in metrics]
        tables.append(table([group, "Type", "Meaning"], rows))
    return replace_sections(page, {"metrics": "\n\n".join(tables)}, f"Change {SOURCE}")
