"""The generated pages of the manual are current, and their sources are complete."""

import ast
import difflib
import re

import pytest

from reference import metrics
from reference.help_text import parse_help
from reference.markdown import REGENERATE, prose, replace_sections
from reference.option_rows import FUNCTION_ROW
from reference.pages import generate_pages
from reference.python_module import render_function
from reference.rust_source import ROOT, match_rows

METRIC_MACRO = re.compile(r'(counter|gauge|histogram)!\(\s*"(stevedore_\w+)"')
# Some counters are named in a constant.
COUNTER_NAME = re.compile(r'"(stevedore_\w+_total)"')


def test_the_generated_pages_are_current(connection):
    differences = []
    for path, generated in generate_pages(connection).items():
        committed = path.read_text("utf-8") if path.exists() else ""
        name = str(path.relative_to(ROOT))
        differences += difflib.unified_diff(committed.split("\n"), generated.split("\n"), name, n=0, lineterm="")
    if differences:
        pytest.fail("\n".join([f"The reference is stale. Run: {REGENERATE}", *differences]), pytrace=False)


def test_every_metric_is_described_with_its_type():
    groups = metrics.read_groups().values()
    described = {signature.partition("{")[0]: kind for rows in groups for signature, kind, _ in rows}
    sources = []
    for directory in ("common", "coordinator", "worker"):
        for path in (ROOT / directory).rglob("*.rs"):
            if path != ROOT / metrics.SOURCE:
                sources.append(path.read_text("utf-8").partition("\nmod tests {")[0])
    product_code = "".join(sources)
    recorded = {(name, kind) for kind, name in METRIC_MACRO.findall(product_code)}
    recorded |= {(name, "counter") for name in COUNTER_NAME.findall(product_code)}
    assert ("stevedore_rows_loaded_total", "counter") in recorded
    assert recorded - described.items() == set()
    assert [name for name in described if f'"{name}"' not in product_code] == []


def test_a_row_of_an_unknown_form_is_an_error():
    with pytest.raises(ValueError, match="cannot read this row: other_option"):
        match_rows(FUNCTION_ROW, 'option("A", Bool, "First."),\nother_option("B"),\n')


def test_an_argument_without_a_description_is_an_error():
    [function] = ast.parse('def f(a: int, b: int) -> None:\n  """Does.\n\n  Args:\n      a: First.\n  """').body
    with pytest.raises(ValueError, match=r"f has the arguments \['a', 'b'\], but describes \['a'\]"):
        list(render_function(function, "## f"))


def test_a_page_without_its_generated_section_is_an_error():
    with pytest.raises(ValueError, match="must have the generated sections"):
        replace_sections("# Settings\n", {"settings": "a table"}, "Change the source")


@pytest.mark.parametrize(
    "entry",
    [
        "  -t, --to <DIR>  The target [env: TO=] [default: here]\n",
        "  -t, --to <DIR>\n          The target\n          \n          [env: TO=]\n          [default: here]\n",
    ],
    ids=["short", "long"],
)
def test_both_layouts_of_help_give_the_same_flag(entry):
    [flag] = parse_help("stevedore get", f"Get\n\nUsage: stevedore get\n\nOptions:\n{entry}").flags
    assert (flag.name, flag.description, flag.variable, flag.default) == ("--to", "The target", "TO", "here")


@pytest.mark.parametrize(
    ("text", "markdown"),
    [
        ("globs (a/*.csv), or s3://b/*.", "globs (`a/*.csv`), or `s3://b/*`."),
        ("the files' names, as in '{table}/'", "the files' names, as in `'{table}/'`"),
        ("With --data-dir: a `local` server", "With `--data-dir`: a `local` server"),
    ],
)
def test_literals_in_a_description_become_code(text, markdown):
    assert prose(text) == markdown
