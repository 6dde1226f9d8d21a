"""No written page of the manual is too long to read in one sitting."""

from reference.markdown import written_text
from reference.pages import DOCS

MAX_WORDS = 2000


def test_no_page_has_more_written_words_than_the_budget():
    """Counts like `wc -w`, without generated text. To make room, move a rule into its error message or a comment."""
    pages = [DOCS.parent / "README.md", *DOCS.rglob("*.md")]
    words = {str(page.relative_to(DOCS.parent)): len(written_text(page.read_text("utf-8")).split()) for page in pages}
    assert {page: count for page, count in words.items() if count > MAX_WORDS} == {}
