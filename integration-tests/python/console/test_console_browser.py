"""The web console in Chromium. Each test also fails on a script error, a policy violation or a foreign request."""

import contextlib
import datetime
import functools
import http.server
import re
import threading
from urllib.parse import quote

import pytest
from playwright.sync_api import expect

from support.console_browser import Tab, chromium
from support.console_fixture import ADMIN, Console
from support.console_sample import FILE, MARKUP, NAME, UPLOAD, VALUE, Sample, identifier, literal
from support.coordinator_cluster import Cluster, wait_for
from support.programs.engine_process import embedded_engine
from support.tiers import if_full

with_and_without_accounts = pytest.mark.parametrize("accounts", [False, True], ids=["open", "accounts"])
with_accounts = pytest.mark.parametrize("accounts", [True], ids=["accounts"])


@pytest.fixture(scope="module")
def browser():
    with chromium() as browser:
        yield browser


@pytest.fixture(scope="module")
def consoles(tmp_path_factory):
    with contextlib.ExitStack() as stack:
        yield functools.cache(lambda accounts: stack.enter_context(Console(tmp_path_factory.mktemp("web"), accounts)))


@pytest.fixture(scope="module")
def sample(consoles):
    return Sample(consoles(True))


@pytest.fixture
def accounts():
    return False


@pytest.fixture
def console(consoles, accounts):
    return consoles(accounts)


@pytest.fixture
def visitor(browser, console):
    with Tab(browser, console.url) as tab:
        yield tab


@pytest.fixture
def tab(visitor, accounts):
    """With accounts, the administrator is signed in."""
    if accounts:
        visitor.open("/")
        visitor.sign_in(ADMIN)
    return visitor


def displayed(text):
    return text.replace("\x1b", r"\u{1b}").replace("\u202e", r"\u{202e}")


@pytest.mark.parametrize("accounts", [True, *if_full(False)])
def test_from_an_empty_server_to_a_loaded_file(browser, tmp_path, accounts):
    file = tmp_path / "orders.csv"
    file.write_text("id;customer;day\n1;Ada;2026-01-02\n2;Grace;2026-01-03\n")
    with Console(tmp_path, accounts) as console, Tab(browser, console.url) as tab:
        tab.open("/")
        if accounts:
            tab.sign_in(ADMIN)
            tab.check_accessibility()
        tab.follow("Upload a file")
        tab.drop(file, tab.page.get_by_text("Drop files here"))
        tab.follow("orders.csv")
        expect(tab.region("File format")).to_contain_text("FIELD_DELIMITER = ';'")
        expect(tab.region("First rows").get_by_role("columnheader")).to_contain_text(["BIGINT", "VARCHAR", "DATE"])
        tab.follow("Load this…")
        tab.field("Table").fill("sales")
        expect(tab.field("Statements")).to_have_value(re.compile(r"CREATE TABLE .*sales"))
        expect(tab.field("Statements")).to_have_value(re.compile("ENABLE_SCHEMA_EVOLUTION = TRUE"))
        assert console.sql("SHOW TABLES") == []
        tab.submit("Run")
        expect(tab.header).to_contain_text("Committed")
        expect(tab.row("orders.csv")).to_contain_text("Loaded")
        expect(tab.region("Time per phase")).to_contain_text("Running")
        assert console.ids("sales") == [1, 2]

        tab.follow("sales")
        tab.follow("Query")
        tab.button("Run").click()
        expect(tab.row("Grace").get_by_role("cell")).to_have_text(["2", "Grace", "2026-01-03"])
        tab.follow("Overview")
        expect(tab.page.get_by_role("img", name="Rows loaded: 2 in total")).to_be_visible()


def test_a_new_stage_is_loaded_by_a_pipe_and_uploads_ask_before_replacing(tab, console):
    tab.open("/stages")
    tab.field("Name").fill("inbox")
    tab.submit("Create stage")
    for number, outcome in [(1, "Uploaded"), (2, "Already exists")]:
        file = {"name": "a.ndjson", "mimeType": "text/plain", "buffer": b'{"id": %d}\n' % number}
        tab.page.get_by_label("choose files").set_input_files(file)
        expect(tab.field("Uploads")).to_contain_text(outcome)
    assert console.api.get("stages/inbox/preview")["rows"]["rows"] == [["1"]]
    tab.check_accessibility()
    tab.button("Replace").click()
    expect(tab.field("Uploads").get_by_text("Uploaded")).to_have_count(2)
    tab.follow("Preview directory")
    tab.follow("Load this…")
    tab.field("Mode").select_option(label="Continuously, with a pipe")
    expect(tab.field("Statements")).to_have_value(re.compile("CREATE .*PIPE"))
    tab.submit("Run")
    expect(tab.header).to_contain_text("Running")
    assert wait_for(lambda: console.ids("inbox")) == [2]


@pytest.mark.parametrize("accounts", [False, *if_full(True)])
def test_find_a_rejected_row_and_revert_its_file(tab, console):
    name = console.table({"march.csv": "1,a\nseven,seven\n3,c\n", "april.csv": "4,d\n"})
    console.sql(f"COPY INTO {name} FROM @{name} ON_ERROR = CONTINUE REJECTS = {name}_rejects")
    tab.open("/files")
    expect(tab.row(name)).to_have_count(2)
    tab.field("File name").fill("arch")
    expect(tab.row(name)).to_have_count(1)
    expect(tab.row(name)).to_contain_text("Partially loaded")
    tab.follow("1", tab.row(name))
    rejected = tab.region("Rejected rows").get_by_role("article")
    expect(rejected.get_by_role("heading")).to_have_text("march.csv · line 2 · column id")
    expect(rejected.get_by_role("mark")).to_have_text("seven")
    assert rejected.get_by_role("mark").evaluate("(mark) => mark.nextSibling.data").strip() == ",seven"

    tab.follow("march.csv")
    # The dry run is held until this route is removed.
    tab.page.route(re.compile("wait=true"), lambda _: None)
    with tab.page.expect_request(re.compile("wait=true")):
        tab.follow("Revert…", tab.row(name))
    expect(tab.main).to_contain_text("Counting the rows")
    expect(tab.button("Revert")).to_have_count(0)
    tab.page.unroute_all()
    expect(tab.main).to_contain_text("deletes 2 rows of 1 file")
    expect(tab.region("Dry run")).to_contain_text("march.csv")
    assert console.ids(name) == [1, 3, 4]
    tab.submit("Revert")
    expect(tab.header).to_contain_text("Committed")
    assert console.ids(name) == [4]
    tab.open("/files?name=march")
    expect(tab.row(name)).to_contain_text("Removed")

    tab.follow("Allow reload…", tab.row(name))
    tab.submit("Revert")
    expect(tab.header).to_contain_text("Committed")
    console.sql(f"COPY INTO {name} FROM @{name} ON_ERROR = CONTINUE")
    assert console.ids(name) == [1, 3, 4]


def test_corrected_uploads_replace_their_rows_and_edits_are_protected(tab, console):
    name = console.table({"a.csv": "1,a\n", "b.csv": "2,b\n"})
    first = console.api.load(f"COPY INTO {name} FROM @{name}")
    tab.open(f"/stages/{name}")
    corrections = {"a.csv": b"10,a\n", "b.csv": b"20,b\n"}
    files = [{"name": file, "mimeType": "text/csv", "buffer": rows} for file, rows in corrections.items()]
    tab.page.get_by_label("choose files").set_input_files(files)
    tab.button("Replace all").click()
    expect(tab.main).to_contain_text("2 of 2 files uploaded")

    tab.open(f"/stages/{name}/load?table={name}")
    tab.field("Statements").fill("SELECT 1")
    expect(tab.field("Changed files")).to_be_disabled()
    tab.button("Discard edits").click()
    tab.field("Changed files").select_option(label="Replace their rows")
    tab.submit("Run")
    expect(tab.header).to_contain_text("Committed")
    assert console.ids(name) == [10, 20]
    tab.open(f"/loads/{first['id']}")
    expect(tab.header).to_contain_text("Reverted or replaced")


def test_retry_a_failed_load_and_verify_its_table(tab, console):
    name = console.table({"a.csv": "one,a\n"})
    failed = console.api.load(f"COPY INTO {name} FROM @{name}")
    tab.open("/")
    tab.follow(failed["id"][-8:], tab.region("Recent failures"))
    expect(tab.main).to_contain_text(failed["error"]["message"])
    console.write(name, {"a.csv": "1,a\n"})
    tab.submit("Retry")
    expect(tab.header).to_contain_text("Committed")
    assert console.ids(name) == [1]

    tab.follow(name)
    tab.follow("Verify")
    expect(tab.field("Stage")).to_have_value(name)
    tab.button("Verify").click()
    expect(tab.region("Verification")).to_contain_text("The table has the rows of every file.")
    console.write(name, {"late.csv": "2,b\n"})
    tab.button("Verify").click()
    expect(tab.row("late.csv")).to_contain_text("Not loaded")


def test_cancel_a_running_load_after_confirming(tab, console):
    name = console.table({"a.csv": "1,a\n"})
    with console.pause("lease"):
        load = console.api.post("loads", sql=f"COPY INTO {name} FROM @{name}")["id"]
        tab.open("/")
        row = tab.row(name, tab.region("Running loads"))
        expect(row.get_by_role("progressbar")).to_be_visible()
        tab.confirms = False
        tab.button("Cancel", row).click()
        tab.check_accessibility()
        assert not console.api.get(f"loads/{load}")["ended"]
        tab.confirms = True
        tab.submit("Cancel", row)
        expect(tab.header).to_contain_text("Cancelled")
    assert console.ids(name) == []


@with_accounts
def test_pause_and_resume_a_pipe_and_a_task(tab, console, sample):
    for kind, steps in [
        ("pipe", [("Pause", "PAUSED"), ("Resume", "RUNNING")]),
        ("task", [("Resume", "Started"), ("Pause", "Suspended")]),
    ]:
        tab.follow(f"{kind.title()}s")
        row = tab.row(displayed(NAME))
        for action, state in steps:
            tab.button(action, row).click()
            expect(row).to_contain_text(state.title())
            assert console.sql(f"DESC {kind} {identifier(NAME)}")[0]["state"] == state


@with_accounts
def test_failures_are_in_view_on_a_narrow_screen(tab, console, sample):
    # Suspending the task, as another test does, dismisses its failure.
    console.api.post(f"tasks/{sample.segment}/run")
    wait_for(lambda: any(problem["kind"] == "failing" for problem in console.api.get("problems")["problems"]))
    tab.page.set_viewport_size({"width": 390, "height": 844})
    for path, status in [("/", "Failing"), ("/pipeline", "Failing"), ("/loads?source=onerror", "Aborted")]:
        tab.open(path)
        expect(tab.main.get_by_text(status, exact=True).first).to_be_in_viewport(ratio=1)
        assert tab.page.evaluate("document.documentElement.scrollWidth") == 390, path


def test_load_filters_use_the_time_zone_of_the_browser(tab, console):
    name = console.table({})
    console.api.load(f"COPY INTO {name} FROM @{name}")
    an_hour_ago_in_tokyo = f"{datetime.datetime.now(datetime.timezone(datetime.timedelta(hours=8))):%Y-%m-%dT%H:%M}"
    tab.open(f"/loads?source={name}")
    expect(tab.row(name)).to_be_visible()
    tab.field("Started before").fill(an_hour_ago_in_tokyo)
    expect(tab.main).to_contain_text("No loads to show")
    tab.page.reload()
    expect(tab.field("Started before")).to_have_value(an_hour_ago_in_tokyo)


def test_an_sql_error_is_shown_and_selected_at_its_position(tab):
    tab.open("/sql")
    tab.run("SELECT 41 + 1;\nSELECT 1; SELECT '🚢', nowhere FROM system.tables")
    expect(tab.region("Line 2, column 23").get_by_role("mark")).to_have_text("nowhere")
    expect(tab.region("Result 1").get_by_role("cell")).to_have_text("42")
    tab.check_accessibility()
    # Typing replaces the selection.
    tab.page.keyboard.type("name")
    tab.page.keyboard.press("Control+Enter")
    expect(tab.main).to_contain_text("3 statements succeeded")


def test_the_keyboard_is_enough(tab, console):
    name = console.table({"keys/a.csv": "1,a\n"})
    console.sql(f"COPY INTO {name} FROM @{name}")
    console.sql(f"CREATE PIPE {name} AS COPY INTO {name} FROM @{name}")
    keyboard = tab.page.keyboard
    tab.open(f"/pipes/{name}")
    keyboard.press("Tab")
    expect(tab.page.get_by_role("link", name="Skip to content")).to_be_in_viewport()
    keyboard.press("Enter")
    keyboard.press("Tab")
    expect(tab.field("Breadcrumb").get_by_role("link")).to_be_focused()
    tab.tab_to(tab.button("Pause"))
    expect(tab.button("Pause")).not_to_have_css("outline-style", "none")
    keyboard.press("Space")
    expect(tab.button("Resume")).to_be_focused()
    assert console.sql(f"DESC PIPE {name}")[0]["state"] == "PAUSED"

    with tab.page.expect_event("load"):
        keyboard.press("/")
    expect(tab.field("File name")).to_be_focused()
    keyboard.type("keys/a")
    expect(tab.page.get_by_role("link", name="Revert…")).to_have_count(1)
    expect(tab.field("File name")).to_have_value("keys/a")

    tab.open(f"/stages/{name}")
    with tab.page.expect_file_chooser():
        tab.tab_to(tab.page.get_by_label("choose files"))
        keyboard.press("Space")


def test_the_theme_follows_the_system_until_it_is_switched(tab):
    tab.open("/sql")
    light = tab.title.evaluate("(title) => getComputedStyle(title).color")
    tab.page.emulate_media(color_scheme="dark")
    expect(tab.title).not_to_have_css("color", light)
    tab.button("Switch theme").click()
    tab.open("/no/such/page", 404)
    expect(tab.title).to_have_css("color", light)
    tab.page.evaluate("document.querySelector('main p').style.color = 'black'")
    tab.check_accessibility()
    assert "dark: color-contrast" in tab.problems.pop(), "the check itself must tell the themes apart"


@with_accounts
def test_every_page_is_accessible_and_shows_markup_and_control_characters_as_text(tab, sample):
    def check(expected):
        text = tab.main.inner_text()
        assert displayed(expected) in text, tab.page.url
        assert not re.search("[\x1b\u202e]", text + tab.page.title()), tab.page.url
        assert tab.page.locator("[onerror]").count() == 0, tab.page.url
        tab.check_accessibility()

    for path in sample.lists() + sample.details():
        tab.open(path)
        check(NAME)
        errors = tab.page.locator(".message.bad").all_inner_texts()
        assert len(errors) == (sample.failed_load in path), path
    tab.open(f"/tables/{sample.segment}/{sample.segment}?tab=verify")
    tab.field("Stage").select_option(NAME)
    tab.button("Verify").click()
    expect(tab.region("Verification")).to_contain_text(displayed(UPLOAD))
    check(NAME)
    tab.open("/cluster")
    check("Healthy")
    tab.open(f"/pipes/x{sample.segment}", 404)
    check(MARKUP)

    sql = f"SELECT {literal(VALUE)} AS {identifier(NAME)}; SELECT {identifier(VALUE)}"
    tab.open(f"/sql?sql={quote(sql)}")
    expect(tab.field("Statements")).to_have_value(sql)
    tab.button("Run").click()
    expect(tab.alert(MARKUP)).to_be_visible()
    expect(tab.region("Result 1").get_by_role("cell")).to_have_text(displayed(VALUE))
    check(NAME)


@with_accounts
def test_links_and_forms_preserve_unusual_names(tab, console):
    tab.open("/stages/~")
    files = [{"name": name, "mimeType": "text/csv", "buffer": b"id,note\n1,a\n"} for name in (FILE, UPLOAD)]
    tab.page.get_by_label("choose files").set_input_files(files)
    uploads = tab.field("Uploads").get_by_role("listitem")
    expect(uploads).to_contain_text(["control characters are not allowed", "Uploaded"])
    assert displayed(FILE) in tab.field("Uploads").inner_text()
    tab.follow(displayed(UPLOAD))
    tab.follow("Load this…")
    tab.field("Table").fill("unusual")
    tab.submit("Run")
    expect(tab.header).to_contain_text("Committed")
    assert console.ids("unusual") == [1]
    tab.follow(displayed(UPLOAD))
    expect(tab.field("File name")).to_have_value(UPLOAD)
    tab.follow("Revert…", tab.row("unusual"))
    tab.submit("Revert")
    expect(tab.header).to_contain_text("Committed")
    assert console.ids("unusual") == []


@with_accounts
def test_sign_in_and_out(visitor):
    visitor.open("/loads?state=failed")
    visitor.field("User name").fill(ADMIN)
    visitor.field("Password or token").fill("a wrong password")
    visitor.button("Sign in").click()
    expect(visitor.alert("password")).to_be_visible()
    visitor.check_accessibility()
    visitor.sign_in(ADMIN)
    expect(visitor.page).to_have_url("/loads?state=failed")
    [cookie] = visitor.context.cookies()
    assert (cookie["httpOnly"], cookie["sameSite"]) == (True, "Lax")

    visitor.submit("Sign out")
    assert visitor.context.cookies() == []
    visitor.context.add_cookies([cookie])
    visitor.open("/tables")
    expect(visitor.title).to_have_text("Sign in")


@with_accounts
def test_a_user_with_few_privileges(visitor, console, sample):
    name = console.table({"a.csv": "1,a\n"})
    console.sql(f"COPY INTO {name} FROM @{name}")
    console.sql(f"CREATE PIPE {name} AS COPY INTO {name} FROM @{name}")
    user = console.user(f"SELECT ON {name}", f"READ ON STAGE {name}", f"MONITOR ON PIPE {name}").user
    visitor.open("/files")
    visitor.sign_in(user)
    expect(visitor.main.get_by_role("row")).to_have_count(2)
    expect(visitor.row(name)).to_contain_text("Loaded")
    visitor.open(f"/stages/{name}")
    expect(visitor.row("a.csv")).to_be_visible()
    expect(visitor.page.get_by_text("Drop files here")).to_have_count(0)
    visitor.follow("Pipes")
    visitor.button("Pause").click()
    expect(visitor.alert("OPERATE")).to_be_visible()
    assert console.sql(f"DESC PIPE {name}")[0]["state"] == "RUNNING"

    for path in sample.lists():
        response = visitor.context.request.get(path)
        assert response.ok and "onerror" not in response.text(), path
    for path in sample.details():
        assert re.search("does not exist|not found|unknown", visitor.context.request.get(path).text()), path
    visitor.follow("Find a file")
    expect(visitor.page.get_by_role("link", name="Revert…")).to_have_count(0)


@pytest.fixture
def other_site(tmp_path):
    """Serves `tmp_path` on another port. Browsers send the console's cookie with its requests."""
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=tmp_path)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@with_and_without_accounts
def test_another_origin_can_link_but_not_post(tab, console, other_site, tmp_path):
    sql = "CREATE DATABASE forged"
    (tmp_path / "index.html").write_text(
        f'<a href="{console.url}/sql?sql={quote(sql)}">Link</a>'
        f'<form method="post" action="{console.url}/sql"><button name="sql" value="{sql}">Post</button></form>'
    )
    page = tab.context.new_page()
    page.goto(other_site)
    page.get_by_role("button").click()
    expect(page.get_by_role("heading")).to_have_text("Forbidden")
    page.goto(other_site)
    page.get_by_role("link").click()
    expect(page.get_by_label("Statements")).to_have_value(sql)
    assert console.sql("SELECT name FROM system.databases WHERE name = 'forged'") == []


@pytest.mark.parametrize("accounts", [True, *if_full(False)])
def test_the_copied_lines_work_in_duckdb_and_pyiceberg(tab, console, accounts, tmp_path):
    console.sql('CREATE TABLE "Shared Rows" AS SELECT 7 AS id')
    token = console.sql("CREATE TOKEN engines")[0]["token_secret"] if accounts else ""
    tab.open("/tables/default/Shared%20Rows?tab=connect")

    def copy(engine):
        tab.button("Copy", tab.region(engine)).click()
        code = tab.region(engine).get_by_role("code").inner_text()
        wait_for(lambda: tab.page.evaluate("navigator.clipboard.readText()") == code)
        assert f"{console.url}/iceberg" in code
        return code.replace("<token>", token)

    with embedded_engine("duckdb", tmp_path) as duckdb:
        variables = {}
        exec(copy("PyIceberg"), variables)
        assert variables["rows"].to_pylist() == [{"id": 7}]
        assert duckdb.rows(copy("DuckDB")) == [[7]]


def test_a_lost_leader_shows_a_message_and_pages_recover(browser, tmp_path, folder, monkeypatch):
    monkeypatch.setenv("STEVEDORE_RAFT_TICK_MS", "50")
    with Cluster(tmp_path, 3, folder) as cluster:
        leader = cluster.leader()
        survivor, other = set(cluster.coordinators) - {leader}
        url = f"http://127.0.0.1:{survivor.http_port}"
        with Tab(browser, url) as earlier, Tab(browser, url) as later:
            earlier.open("/tasks")
            # Without a majority, the outage lasts until the test ends it.
            other.kill()
            leader.kill()
            warning = earlier.page.get_by_role("status").filter(has_text="out of date")
            expect(warning).to_contain_text("the cluster has no leader")
            later.open("/cluster")
            expect(later.page.get_by_role("row", name=leader.folder.name)).to_contain_text("Unreachable")
            expect(later.main).to_contain_text(re.compile(r"Coordinator .*\(id \d+\) is unreachable"))
            later.open("/tables", 503)
            expect(later.main).to_contain_text("the cluster has no leader")
            earlier.check_accessibility()

            other.start()
            expect(later.title).to_have_text("Tables")
            survivor.sql("CREATE TASK recovered AS SELECT 1")
            expect(earlier.row("recovered")).to_be_visible()
            expect(warning).to_have_count(0)
