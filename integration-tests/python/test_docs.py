"""The documents are true: every ```sql block of the user guide and of the quickstart, in English and in Chinese, runs,
page by page, on a server of its own, and the guide also from its first page to its last on one server; the README's
story is what the tour prints.

A statement after a comment `-- error: text` must fail with that text. A block that opens with ```sql no-run
is only shown. A ```text output block is compared with the rows: see doc_output.py. Every page gets
the sample files afresh, in a folder of its own.
A ```sh edit block changes those files, and runs between the statements around it.

The quickstart goes over the files that `stevedore quickstart` makes. Its blocks that open with ```sql s3 run where the
files are in a bucket.
"""

import re
import shutil
import subprocess
import time
from pathlib import Path

import boto3
import pytest
from moto.server import ThreadedMotoServer

from support import doc_output
from support.programs.engine_process import embedded_engine
import guide_files
from stevedore_server import Server, binary, error_of, run
from support.tiers import if_full

DOCS = Path(__file__).resolve().parents[2] / "docs"
README = DOCS.parent / "README.md"
PAGES = sorted(path for path in DOCS.glob("guide/*.md") if "```sql\n" in path.read_text(encoding="utf-8"))
HOW_TO_PAGES = sorted(path for path in DOCS.glob("how-to/*.md") if "```sql\n" in path.read_text(encoding="utf-8"))
QUICKSTARTS = {"en": DOCS / "quickstart.md", "zh": DOCS / "zh/quickstart.md"}
EXPECTED_ERROR = re.compile(r"^\s*--\s*error:\s*(.+?)\s*$", re.MULTILINE)
OUTPUT = re.compile(r"\s*```text output\n(.*?)^```$", re.MULTILINE | re.DOTALL)
TASKS_END_WITHIN_SECONDS = 120


def split_statements(script):
    """Splits at the semicolons that end a line, except between $$ and $$."""
    parts = []
    for part in re.split(r"(?<=;)[ \t]*(?:--(?! error:)[^\n]*)?\n", script):
        if parts and parts[-1].count("$$") % 2:
            parts[-1] += "\n" + part
        else:
            parts.append(part)
    return parts


def statements(page, kinds=("",)):
    """(line, statement, expected error, output) of a page's blocks that open with ```sql and one of the words."""
    text = page.read_text(encoding="utf-8")
    for block in re.finditer(r"^```sql ?([^\n]*)\n(.*?)^```$", text, re.MULTILINE | re.DOTALL):
        if block.group(1) not in kinds:
            continue
        at = block.start(2)
        output = OUTPUT.match(text, block.end())
        found = []
        for statement in split_statements(block.group(2)):
            line = text.count("\n", 0, at) + 1
            at += len(statement) + 1
            expected = EXPECTED_ERROR.search(statement)
            sql = "\n".join(l for l in statement.splitlines() if not l.lstrip().startswith("--")).strip()
            if sql:
                found.append([line, sql.rstrip(";"), expected and expected.group(1), None])
        if output:
            found[-1][3] = output.group(1)
        yield from found


def edits(page, replaced):
    """(line, script) of a page's ```sh edit blocks, with the directories of replaced fs:// URLs replaced too."""
    text = page.read_text(encoding="utf-8")
    for block in re.finditer(r"^```sh edit\n(.*?)^```$", text, re.MULTILINE | re.DOTALL):
        [(old, new)] = [(old[5:], new[5:]) for old, new in replaced.items() if old.startswith("fs://")]
        assert old in block[1], f"{page.name} edits a file outside of {old}"
        yield text.count("\n", 0, block.start()), block[1].replace(old, new)


def run_page(connection, page, replaced, kinds=("",)):
    """Runs a page, with some texts replaced; fails where something does not come out as the page says."""
    pending = list(edits(page, replaced))
    for line, sql, expected, output in statements(page, kinds):
        while pending and pending[0][0] < line:
            subprocess.run(["sh", "-ec", pending.pop(0)[1]], check=True)
        for text, other in replaced.items():
            sql = sql.replace(text, other)
        # The first failure ends the page: what follows might work on other objects than it means.
        try:
            outcome = run(connection, sql) if expected is None else error_of(connection, sql)
            if output:
                doc_output.check(output, outcome, ordered="ORDER BY" in sql)
        except Exception as error:
            raise AssertionError(f"{page.name}:{line}: {sql}\n  {error}") from error
        assert expected is None or expected.lower() in outcome.lower(), f"{page.name}:{line}: {sql}\n  {outcome}"


def test_the_guide_has_pages():
    assert len(PAGES) >= 10


@pytest.mark.parametrize("page", PAGES + HOW_TO_PAGES, ids=lambda page: page.stem)
def test_the_statements_of_a_page_run(page, tmp_path):
    folder = (tmp_path / "files").resolve()
    guide_files.write(folder)
    with Server(tmp_path / "data", allow_fs=[folder]) as server, server.connect() as connection:
        run_page(connection, page, {guide_files.URL: f"fs://{folder}/"})


def test_the_pages_run_one_after_the_other_in_one_database(tmp_path):
    contents = (DOCS / "guide/README.md").read_text(encoding="utf-8")
    listed = [DOCS / "guide" / name for name in re.findall(r"\]\(([\w-]+\.md)\)", contents)]
    assert set(PAGES) <= set(listed)
    folder = (tmp_path / "files").resolve()
    guide_files.write(folder)
    with Server(tmp_path / "data", allow_fs=[folder]) as server, server.connect() as connection:
        for page in listed:
            run_page(connection, page, {guide_files.URL: f"fs://{folder}/"})


def test_the_reference_names_every_system_table_and_the_columns_that_it_lists(connection):
    page = (DOCS / "guide/system-tables.md").read_text(encoding="utf-8")
    tables = [next(iter(row.values())) for row in run(connection, "SHOW TABLES FROM system")]
    assert [table for table in tables if f"`{table}`" not in page] == []
    rows = dict(re.findall(r"^\| `(\w+)` \| (?!See )(.*)", page, re.MULTILINE))
    assert "workers" in tables and "workers" in rows
    for table in rows.keys() & tables:
        columns = {row["Field"] for row in run(connection, f"DESC system.{table}")}
        assert set(re.findall(r"`(\w+)`", rows[table])) <= columns, table


def test_the_quickstart_has_the_same_statements_in_both_languages():
    def shown(page):
        return [(re.sub(r"--.*", "--", sql), expected) for _, sql, expected, _ in statements(page, ("", "s3", "no-run"))]

    english, chinese = map(shown, QUICKSTARTS.values())
    assert len(english) > 20
    assert english == chinese


def test_every_output_block_follows_a_statement_that_runs():
    for page in [*PAGES, *HOW_TO_PAGES, *QUICKSTARTS.values()]:
        checked = sum(bool(output) for *_, output in statements(page, ("", "s3")))
        assert checked == page.read_text(encoding="utf-8").count("```text output"), page.name


def test_the_readme_load_creates_the_table_that_it_reads(tmp_path):
    text = README.read_text(encoding="utf-8")
    script = re.search(r"^## Load your files.*?^```sh\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)[1]
    program = f'stevedore() {{ "{Path(binary()).resolve()}" "$@"; }}'
    subprocess.run(["sh", "-ec", f"{program}\n{script}"], cwd=tmp_path, timeout=120, check=True)

    example = re.search(r"^## Read from DuckDB.*?^```sql\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)[1]
    attach, query = example.splitlines()
    with Server(tmp_path / "stevedore-data") as server, embedded_engine("duckdb", tmp_path) as duckdb:
        duckdb.rows(attach.replace("8902", str(server.http_port)))
        assert duckdb.rows(query) == [["Ada"], ["Grace"]]


@pytest.fixture(scope="module")
def tour(tmp_path_factory):
    """What `stevedore quickstart` prints, and the folder of its files."""
    folder = tmp_path_factory.mktemp("everdrive").resolve()
    command = [binary(), "quickstart", "--data-dir", str(folder)]
    answer = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
    assert answer.returncode == 0, answer.stdout + answer.stderr
    return answer.stdout, folder / "files"


def test_the_tour_of_quickstart_comes_to_its_end(tour):
    # It checks its results itself, and fails where one is not as foretold.
    printed, _ = tour
    for step in ("$ stevedore init", "$ stevedore apply", "Was that renamed?", "ALIASES", "reverted", "The tour took"):
        assert step in printed
    assert len(printed.splitlines()) < 160
    assert f"{binary()} local --data-dir" in printed
    if "debug" in Path(binary()).parts:
        assert "This is a debug build" in printed


def test_the_readme_tells_the_story_of_the_tour(tour):
    def without_details(text):
        """The tour's commands have longer paths, and the id of a fix depends on its table."""
        return re.sub(r"\b[0-9a-f]{8}\b", "ID", text.replace(f"{files}/", "").replace(" --output feeds", ""))

    printed, files = tour
    story = re.search(r"^```console\n(.*?)^```$", README.read_text(encoding="utf-8"), re.MULTILINE | re.DOTALL)[1]
    remaining = iter(without_details(printed).splitlines())
    for line in without_details(story).splitlines():
        assert not line or line.startswith("#") or line in remaining, line


@pytest.fixture
def bucket(tour):
    """The tour's files in the quickstart's bucket, and the endpoint of its server."""
    _, files = tour
    server = ThreadedMotoServer(ip_address="127.0.0.1", port=0, verbose=False)
    server.start()
    _, port = server.get_host_and_port()
    endpoint = f"http://127.0.0.1:{port}"
    try:
        keys = dict(aws_access_key_id="key", aws_secret_access_key="secret", region_name="us-east-1")
        client = boto3.client("s3", endpoint_url=endpoint, **keys)
        client.create_bucket(Bucket="everdrive-lakehouse")
        for path in files.rglob("*.parquet"):
            client.upload_file(str(path), "everdrive-lakehouse", f"raw/{path.relative_to(files)}")
        yield endpoint
        # The buckets of this kind of server outlive it.
        for listed in client.list_objects_v2(Bucket="everdrive-lakehouse")["Contents"]:
            client.delete_object(Bucket="everdrive-lakehouse", Key=listed["Key"])
        client.delete_bucket(Bucket="everdrive-lakehouse")
    finally:
        server.stop()


@pytest.mark.parametrize("language", ["zh", *if_full("en")])
def test_the_quickstart_runs_on_local_files(language, tour, tmp_path):
    folder = (tmp_path / "files").resolve()
    shutil.copytree(tour[1], folder)
    with Server(tmp_path / "data", allow_fs=[folder]) as server, server.connect() as connection:
        replaced = {"fs:///tmp/everdrive/files/": f"fs://{folder}/"}
        run_page(connection, QUICKSTARTS[language], replaced)
        assert_the_pipeline_ran(connection)
        assert len(list((folder / "frame-events").iterdir())) == 5


@pytest.mark.parametrize("language", ["en", *if_full("zh")])
def test_the_quickstart_runs_on_a_bucket(language, tour, bucket, tmp_path):
    files = shutil.copytree(tour[1], (tmp_path / "files").resolve())
    with (
        Server(tmp_path / "data", allow_fs=[files], allow_private_network=True) as server,
        server.connect() as connection,
    ):
        replaced = {
            "fs:///tmp/everdrive/files/": f"fs://{files}/",
            "STORAGE_TYPE = 's3'": f"STORAGE_TYPE = 's3' ENDPOINT_URL = '{bucket}' REGION = 'us-east-1'",
            "<AWS_ACCESS_KEY_ID>": "key",
            "<AWS_SECRET_ACCESS_KEY>": "secret",
        }
        run_page(connection, QUICKSTARTS[language], replaced, ("", "s3"))
        assert_the_pipeline_ran(connection)
        listed = run(connection, "LIST @drive_stage/frame-events/")
        assert len(listed) == 5
        # It was the bucket that the batches went to.
        assert len(list((files / "frame-events").iterdir())) == 3


def assert_the_pipeline_ran(connection):
    """Both batches of the page are in both tables, each row once, and nothing is left to do."""
    ended = "SELECT name, state FROM system.task_history WHERE completed_time IS NOT NULL AND state <> 'SKIPPED'"
    expected = [{"name": "task_risky_frames", "state": "SUCCEEDED"}]
    deadline = time.monotonic() + TASKS_END_WITHIN_SECONDS
    while (found := run(connection, ended)) != expected and time.monotonic() < deadline:
        time.sleep(0.1)
    assert found == expected
    assert run(connection, "SELECT count(*) AS n FROM frame_events_stream") == [{"n": 0}]
    counts = run(
        connection,
        """
        SELECT count(*) AS num_rows, count(DISTINCT frame_id) AS frames,
               count(*) FILTER (WHERE frame_id LIKE 'F-%') AS first_batch,
               count(*) FILTER (WHERE frame_id LIKE 'F-%' AND event_type = 'near_miss') AS near_misses,
               count(*) FILTER (WHERE frame_id LIKE 'second-%') AS second_batch,
               count(*) FILTER (WHERE frame_id LIKE 'third-%') AS third_batch
        FROM frame_events
        """,
    )[0]
    assert counts["num_rows"] == counts["frames"]
    assert counts["first_batch"] == 201_000
    assert counts["near_misses"] == counts["second_batch"] == counts["third_batch"] > 0
    risky = "SELECT frame_id, event_type, risk_score FROM risky_frames ORDER BY frame_id"
    expected = """
        SELECT frame_id, event_type, risk_score FROM frame_events
        WHERE risk_score >= 0.9 AND frame_id NOT LIKE 'F-%' ORDER BY frame_id
    """
    found = run(connection, risky)
    assert len(found) > 0 and found == run(connection, expected)
    started = run(connection, "SELECT count(*) AS n FROM system.tasks WHERE state = 'Started'")
    assert started == [{"n": 1}]
