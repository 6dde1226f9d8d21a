"""MkDocs hooks that build the site from Markdown that is written to be read in the repository."""

import json
import logging
import os
import re
from pathlib import Path
from string import Template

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
    "coordinator/README.md": "crates/coordinator.md",
    "coordinator/api/README.md": "crates/api.md",
    "coordinator/console/README.md": "crates/console.md",
    "coordinator/engine/README.md": "crates/engine.md",
    "coordinator/access/README.md": "crates/access.md",
    "coordinator/scripts/README.md": "crates/scripts.md",
    "coordinator/jobs/README.md": "crates/jobs.md",
    "coordinator/pipes/README.md": "crates/pipes.md",
    "coordinator/problems/README.md": "crates/problems.md",
    "coordinator/tables/README.md": "crates/tables.md",
    "coordinator/tables/src/catalog/README.md": "crates/external-commits.md",
    "coordinator/admin/README.md": "crates/admin.md",
    "coordinator/state/README.md": "crates/state.md",
    "coordinator/raft/README.md": "crates/raft.md",
    "worker/README.md": "crates/worker.md",
    "worker/encode/README.md": "crates/encode.md",
    "worker/query/README.md": "crates/query.md",
    "worker/src/slice/mutate/keyed/README.md": "crates/keyed-tables.md",
    "common/iceberg/README.md": "crates/iceberg.md",
    "fuzz/README.md": "internals/fuzzing.md",
    "integration-tests/README.md": "internals/tests.md",
    "integration-tests/python/README.md": "internals/client-tests.md",
    "integration-tests/python/benchmarks/README.md": "internals/benchmarks.md",
    "coordinator/console/assets/logo.svg": "images/logo.svg",
}
# Former addresses in the site, and the current ones. A section has an entry if it was renamed or moved elsewhere.
REDIRECTS = {
    "contributing/#release-checks": "internals/tests/#release-checks",
    "contributing/#writing-tests": "internals/tests/#writing-tests",
    "contributing/#the-model-test": "internals/tests/#the-model-test",
    "contributing/#the-sql-differential-test": "internals/tests/#the-sql-differential-test",
    "guide/change-files/#versions": "guide/change-files/#producer-settings",
    "guide/compatibility/": "changelog/#upgrading-to-080",
    "guide/compatibility/#error_integration": "guide/alerts/#error_integration",
    "guide/compatibility/#grouping": "guide/alerts/#events",
    "guide/compatibility/#message-types": "guide/alerts/#messages",
    "guide/compatibility/#modified-uploads": "guide/load/#changed-files",
    "guide/compatibility/#rounded-values": "guide/copy-into/#lossless-loading",
    "guide/compatibility/#stop-files-that-have-warnings": "guide/copy-into/#on_warning",
    "guide/editions/": "guide/load-rules/",
    "guide/editions/#directory-keys": "guide/copy-into/#hive-partitioning",
    "guide/editions/#time-zones": "guide/value-formats/#time-zones",
    "guide/errors/#advisory-warnings": "guide/errors/#warnings",
    "guide/errors/#checks-of-strict-tables": "guide/errors/#warnings",
    "guide/limits/#strict-tables": "guide/limits/#load-rules",
    "guide/schema-evolution/#strict-tables": "guide/schema-evolution/#conversions",
    "guide/snowflake-options/": "guide/migrate/#snowflakes-load-options",
    "guide/snowflake-options/#equivalents": "guide/migrate/#equivalent-options",
    "guide/strict-tables/": "guide/load-rules/",
    "guide/warnings/": "guide/problems/#warnings",
    "guide/without-strict/": "guide/load-rules/",
    "guide/without-strict/#modified-uploads": "guide/load/#changed-files",
    "how-to/catalog-clickhouse/": "how-to/other-engines/#clickhouse",
    "how-to/catalog-clickhouse/#connect": "how-to/other-engines/#clickhouse",
    "how-to/catalog-clickhouse/#limitations": "how-to/other-engines/#clickhouse-limits",
    "how-to/catalog-clickhouse/#read-and-write": "how-to/other-engines/#clickhouse",
    "how-to/catalog-duckdb/": "how-to/other-engines/#duckdb",
    "how-to/catalog-duckdb/#connect": "how-to/other-engines/#duckdb",
    "how-to/catalog-duckdb/#limitations": "how-to/other-engines/#duckdb-limits",
    "how-to/catalog-duckdb/#read-and-write": "how-to/other-engines/#duckdb",
    "how-to/catalog-polars/": "how-to/other-engines/#polars",
    "how-to/catalog-polars/#connect": "how-to/other-engines/#polars",
    "how-to/catalog-polars/#limitations": "how-to/other-engines/#polars",
    "how-to/catalog-polars/#read-and-write": "how-to/other-engines/#polars",
    "how-to/catalog-pyiceberg/": "how-to/other-engines/#pyiceberg",
    "how-to/catalog-pyiceberg/#connect": "how-to/other-engines/#pyiceberg",
    "how-to/catalog-pyiceberg/#limitations": "how-to/other-engines/#pyiceberg-limits",
    "how-to/catalog-pyiceberg/#read-and-write": "how-to/other-engines/#pyiceberg",
    "how-to/catalog-spark/": "how-to/other-engines/#spark",
    "how-to/catalog-spark/#connect": "how-to/other-engines/#spark",
    "how-to/catalog-spark/#limitations": "how-to/other-engines/#spark-limits",
    "how-to/catalog-spark/#read-and-write": "how-to/other-engines/#spark",
    "how-to/catalog-trino/": "how-to/other-engines/#trino",
    "how-to/catalog-trino/#connect": "how-to/other-engines/#trino",
    "how-to/catalog-trino/#limitations": "how-to/other-engines/#trino-limits",
    "how-to/catalog-trino/#read-and-write": "how-to/other-engines/#trino",
    "how-to/continuous-loads/": "first-feed/",
    "how-to/continuous-loads/#check-progress": "first-feed/#5-correct-a-bad-file",
    "how-to/continuous-loads/#create-a-pipe": "first-feed/#2-generate-the-scripts",
    "how-to/continuous-loads/#fix-a-bad-file": "first-feed/#5-correct-a-bad-file",
    "how-to/continuous-loads/#watch-a-local-directory": "guide/load/#watching-a-directory",
    "how-to/find-bad-rows/": "how-to/correct-data/#find-and-keep-bad-rows",
    "how-to/find-bad-rows/#keep-rejected-rows-in-a-table": "how-to/correct-data/#find-and-keep-bad-rows",
    "how-to/find-bad-rows/#list-bad-rows-before-loading": "how-to/correct-data/#find-and-keep-bad-rows",
    "how-to/from-snowpipe/": "guide/migrate/#from-snowpipe",
    "how-to/from-snowpipe/#equivalents": "guide/migrate/#snowpipe-equivalents",
    "how-to/from-snowpipe/#port-the-definitions": "guide/migrate/#from-snowpipe",
    "how-to/read-from-other-engines/": "how-to/other-engines/#read-a-table-by-its-path",
    "how-to/read-from-other-engines/#duckdb": "how-to/other-engines/#read-a-table-by-its-path",
    "how-to/read-from-other-engines/#find-the-tables-location": "how-to/other-engines/#read-a-table-by-its-path",
    "how-to/read-from-other-engines/#polars": "how-to/other-engines/#read-a-table-by-its-path",
    "how-to/read-from-other-engines/#pyiceberg": "how-to/other-engines/#read-a-table-by-its-path",
    "how-to/reload/": "how-to/correct-data/#reload-files-after-correcting-a-pipe",
    "how-to/reload/#correct-the-pipe": "how-to/correct-data/#reload-files-after-correcting-a-pipe",
    "how-to/reload/#correct-the-remaining-rows": "how-to/correct-data/#reload-files-after-correcting-a-pipe",
    "how-to/reload/#preview-and-reload": "how-to/correct-data/#reload-files-after-correcting-a-pipe",
    "how-to/replace-a-file/": "how-to/correct-data/#replace-a-corrected-file",
    "how-to/replace-a-file/#from-the-command-line": "how-to/correct-data/#replace-a-file-from-the-command-line",
    "how-to/replace-a-file/#load-the-correction": "how-to/correct-data/#replace-a-corrected-file",
    "how-to/revert-a-load/": "how-to/correct-data/#revert-a-load",
    "how-to/revert-a-load/#revert-a-file": "how-to/correct-data/#revert-a-load",
    "how-to/schema-drift/": "guide/load-rules/#handle-schema-drift",
    "how-to/trace-a-row/": "how-to/correct-data/#trace-a-row-to-its-file",
    "how-to/trace-a-row/#find-the-source-of-a-row": "how-to/correct-data/#trace-a-row-to-its-file",
    "how-to/verify-a-table/": "how-to/correct-data/#verify-a-table",
    "how-to/verify-a-table/#find-discrepancies": "how-to/correct-data/#verify-a-table",
    "how-to/verify-a-table/#fix-them": "how-to/correct-data/#fix-the-discrepancies",
    "internals/backup/": "crates/admin/",
    "internals/commits/": "crates/tables/",
    "internals/console/": "crates/console/",
    "internals/corrections/": "crates/jobs/#removing-loads",
    "internals/exactly-once/": "crates/state/#exactly-once",
    "internals/external-commits/": "crates/external-commits/",
    "internals/jobs/": "crates/jobs/",
    "internals/jobs/#scheduled-tasks": "crates/coordinator/#scheduled-tasks",
    "internals/jobs/#scripts": "crates/scripts/",
    "internals/jobs/#stevedore-load": "crates/engine/#stevedore-load",
    "internals/keyed-tables/": "crates/keyed-tables/",
    "internals/loading/": "crates/worker/",
    "internals/loading/#fixes": "crates/engine/#fixes",
    "internals/loading/#policy-and-binder": "crates/engine/#loads",
    "internals/parquet/": "crates/encode/",
    "internals/pipes/": "crates/pipes/",
    "internals/problems/": "crates/problems/",
    "internals/protocols/": "crates/api/",
    "internals/protocols/#between-workers": "crates/worker/#between-workers",
    "internals/protocols/#facts-about-a-query": "crates/engine/#queries",
    "internals/queries/": "crates/query/",
    "internals/queries/#system-tables": "crates/engine/#system-tables",
    "internals/replication/": "crates/raft/",
    "internals/replication/#commands": "crates/state/#commands",
    "internals/replication/#feature-levels": "crates/state/#feature-levels",
    "internals/rust-api/": "contributing/#compatibility",
    "internals/security/": "crates/access/",
    "internals/tables/": "crates/iceberg/",
    "internals/tables/#check-constraints": "crates/worker/#check-constraints",
    "internals/tables/#maintenance": "crates/jobs/#maintenance",
    "internals/tables/#row-changes": "crates/worker/#row-changes",
    "internals/time/": "crates/coordinator/#time-and-retries",
    "internals/transactions-and-streams/": "crates/engine/#transactions",
    "speed/#comparison-with-other-engines": "speed/#loads",
    "speed/#concurrent-writers": "internals/benchmarks/#concurrent-writers",
    "speed/#coordinator-limits": "internals/benchmarks/#coordinator-limits",
    "speed/#from-s3-to-s3": "internals/benchmarks/#from-s3-to-s3",
    "speed/#iceberg-rest-catalog": "internals/benchmarks/#iceberg-rest-catalog",
    "speed/#keyed-tables": "internals/benchmarks/#keyed-tables",
    "speed/#large-load-histories": "internals/benchmarks/#large-load-histories",
    "speed/#microbenchmarks": "internals/benchmarks/#microbenchmarks",
    "speed/#more-workers": "internals/benchmarks/#more-workers",
    "speed/#pipes": "internals/benchmarks/#pipes",
    "speed/#scaling": "internals/benchmarks/#scaling",
    "speed/#small-commits": "internals/benchmarks/#small-commits",
    "speed/#steps-of-pipelines": "internals/benchmarks/#steps-of-pipelines",
    "speed/#transforms-bad-rows-and-detection": "internals/benchmarks/#transforms-bad-rows-and-detection",
    "speed/#web-console": "internals/benchmarks/#web-console",
}
# A browser does not send the anchor to the server, so a script chooses the target.
REDIRECT_PAGE = Template("""<!doctype html>
<html lang="en">
<meta charset="utf-8">
<title>This page has moved</title>
<script>
const sections = $sections;
const target = new URL(sections[location.hash] ?? "$target", location.href);
if (location.hash && !(location.hash in sections)) target.hash = location.hash;
location.replace(target);
</script>
<noscript><meta http-equiv="refresh" content="0; url=$target"></noscript>
<a href="$target">This page has moved.</a>
</html>
""")
# For a page that still exists, but has lost sections.
MOVED_SECTIONS_SCRIPT = Template("""<script>
const movedSections = $sections;
if (location.hash in movedSections) location.replace(movedSections[location.hash]);
</script>""")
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


def on_post_page(html: str, page: Page, **_: object) -> str:
    for url in REMOTE_RESOURCE.findall(html):
        log.warning("%s loads '%s' from another host", page.file.src_uri, url)
    if sections := moved_sections(page.url):
        script = MOVED_SECTIONS_SCRIPT.substitute(sections=json.dumps(sections))
        return html.replace("</head>", f"{script}</head>", 1)
    return html


def on_post_build(config: MkDocsConfig) -> None:
    site = Path(config.site_dir)
    for old, new in REDIRECTS.items():
        directory, _, anchor = new.partition("#")
        target = site / directory / "index.html"
        if not target.exists() or (anchor and f'id="{anchor}"' not in target.read_text(encoding="utf-8")):
            log.warning("'%s' redirects to '%s', which is not in the manual", old, new)
        if "#" not in old:
            (site / old).mkdir(parents=True, exist_ok=True)
            (site / old / "index.html").write_text(render_redirect(old), encoding="utf-8")


def path_to_root(address: str) -> str:
    return "../" * address.count("/")


def moved_sections(address: str) -> dict[str, str]:
    """The former anchors of a page, and their targets relative to it."""
    moved = {old: new for old, new in REDIRECTS.items() if old.startswith(f"{address}#")}
    return {old.removeprefix(address): path_to_root(address) + new for old, new in moved.items()}


def render_redirect(address: str) -> str:
    target = path_to_root(address) + REDIRECTS[address]
    return REDIRECT_PAGE.substitute(target=target, sections=json.dumps(moved_sections(address)))
