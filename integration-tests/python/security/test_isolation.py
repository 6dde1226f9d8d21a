"""One user cannot stop, read or undo the work of another."""

import json
import re
import stat
import subprocess
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from pyarrow import flight

from stevedore_server import Server, binary
from support.databend_clients import Http, wait_until

PASSWORD = "a long password"


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    """A server whose administrator is ada. It may read the folder that has its data folder."""
    folder = tmp_path_factory.mktemp("isolation").resolve()
    with Server(folder / "data", allow_fs=[folder], allow_private_network=True) as server:
        Http(server).data(f"CREATE USER ada IDENTIFIED BY '{PASSWORD}' WITH DEFAULT_ROLE = 'account_admin'")
        yield server


@pytest.fixture
def ada(shop):
    return Http(shop, ("ada", PASSWORD))


@pytest.fixture
def new_user(shop, ada):
    """Creates a user with some privileges."""

    def new_user(name, *grants):
        ada.data(f"CREATE USER {name} IDENTIFIED BY '{PASSWORD}'")
        for grant in grants:
            ada.data(f"GRANT {grant} TO {name}")
        return Http(shop, (name, PASSWORD))

    return new_user


def error(client, sql):
    return client.pages_from(client.start(sql))[-1]["error"]["message"]


def test_a_long_run_of_tokens_leaves_the_server_running(ada):
    assert ada.data("SELECT 1" + ";" * 100_000) == [["1"]]


def test_a_pool_signs_in_at_once_and_failures_of_others_keep_nobody_out(shop, new_user):
    pool = new_user("pool")
    for other in range(22):
        assert Http(shop, (f"other{other}", "an old password")).send("POST", "/v1/verify").status_code == 401
    with ThreadPoolExecutor(64) as threads:
        assert set(threads.map(lambda _: pool.send("POST", "/v1/verify").status_code, range(64))) == {200}


def test_the_purge_option_of_a_stage_needs_write(ada, new_user):
    ada.data("CREATE STAGE landing FILE_FORMAT = (TYPE = CSV) COPY_OPTIONS = (PURGE = TRUE)")
    ada.data("COPY INTO @landing FROM (SELECT 'an order')")
    ada.data("CREATE TABLE landed (a VARCHAR)")
    reader = new_user("reader", "READ ON STAGE landing", "INSERT ON default.landed")
    assert "no WRITE on stage 'landing'" in error(reader, "COPY INTO landed FROM @landing")
    reader.data("COPY INTO landed FROM @landing PURGE = FALSE")
    assert len(ada.data("LIST @landing")) == 1


def test_purge_to_needs_write_where_it_moves_files(shop, ada, new_user):
    root = shop.data_dir.parent / "moves"
    (root / "in").mkdir(parents=True)
    (root / "in/a.csv").write_text("1\n")
    for stage in ("in", "done"):
        ada.data(f"CREATE STAGE {stage}_box URL = 'fs://{root}/{stage}/' FILE_FORMAT = (TYPE = CSV)")
    ada.data("CREATE TABLE moved (a INT)")
    mover = new_user("mover", "READ ON STAGE in_box", "READ ON STAGE done_box", "INSERT ON default.moved")
    copy = "COPY INTO moved FROM @in_box PURGE_TO = "
    assert "no WRITE on stage 'in_box'" in error(mover, copy + "'@done_box/'")
    ada.data("GRANT WRITE ON STAGE in_box TO mover")
    assert "no WRITE on stage 'done_box'" in error(mover, copy + "'@done_box/'")
    assert "the server's own permissions" in error(mover, copy + f"'fs://{root}/done/'")
    ada.data("GRANT WRITE ON STAGE done_box TO mover")
    mover.data(copy + "'@done_box/'")
    assert list(root.rglob("*.csv")) == [root / "done/a.csv"]
    # Another test lists the allowed folder.
    (root / "done/a.csv").unlink()


def test_purge_to_lends_the_keys_of_a_stage_to_no_other_directory(ada, new_user):
    keys = "CONNECTION = (ENDPOINT_URL = 'http://127.0.0.1:1' ACCESS_KEY_ID = 'a' SECRET_ACCESS_KEY = '{}')"
    ada.data(f"CREATE STAGE keyed URL = 's3://bucket/in/' {keys.format('right')}")
    ada.data("CREATE TABLE lent (a INT)")
    borrower = new_user("borrower", "READ, WRITE ON STAGE keyed", "INSERT ON default.lent")
    ada.data(f"CREATE STAGE other_keys URL = 's3://bucket/private/' {keys.format('wrong')}")
    ada.data("GRANT WRITE ON STAGE other_keys TO borrower")
    for directory in ("s3://bucket/private/", "@other_keys/"):
        assert "OWNERSHIP" in error(borrower, f"COPY INTO lent FROM @keyed PURGE_TO = '{directory}'")


def test_a_user_without_select_reads_no_value_from_errors(ada, new_user):
    ada.data("CREATE TABLE staff AS SELECT 1 AS id, 'hidden-1' AS ssn")
    ada.data("COPY INTO @~/staff/ FROM (SELECT 'hidden-2', 'x') FILE_FORMAT = (TYPE = CSV)")
    ada.data("COPY INTO staff FROM @~/staff/ FILE_FORMAT = (TYPE = CSV) ON_ERROR = CONTINUE")
    writer = new_user("writer", "UPDATE, DELETE ON default.staff")
    history = "SELECT first_error FROM system.load_history WHERE table_name = 'staff'"
    for sql in ("UPDATE staff SET id = ssn::INT", "DELETE FROM staff WHERE ssn::INT = 0"):
        assert "withheld" in error(writer, sql) and "hidden-1" in error(ada, sql)
    assert "withheld" in str(writer.data(history)) and "hidden-2" in str(ada.data(history))
    assert "hidden-" not in str(writer.data("SELECT * FROM system.jobs"))
    writer.data("UPDATE staff SET id = id + 1")


def test_a_task_runs_only_after_own_tasks(ada, new_user):
    ada.data("CREATE TASK payroll SCHEDULE = 1 MINUTE AS SELECT 1")
    planner = new_user("planner", "CREATE TASK ON *.*")
    planner.data("CREATE TASK first AS SELECT 1")
    planner.data("CREATE TASK second AFTER first AS SELECT 1")
    for sql in ("CREATE TASK third AFTER payroll AS SELECT 1", "ALTER TASK second ADD AFTER payroll"):
        assert "'payroll' does not exist" in error(planner, sql)


def run_task(client, name):
    def runs():
        return client.data(f"SELECT count(completed_time) FROM task_history('{name}')")

    before = runs()
    client.data(f"EXECUTE TASK {name}")
    wait_until(lambda: runs() != before)


def test_a_user_without_select_reads_no_value_from_tasks_or_the_audit_log(ada, new_user):
    ada.data("CREATE TABLE wages AS SELECT 'hidden-3' AS salary")
    ada.data("CREATE TABLE totals (n INT)")
    ada.data("CREATE TASK add_up AS INSERT INTO totals SELECT sum(salary::INT) FROM wages")
    scheduler = new_user("scheduler", "USAGE ON TASK add_up")
    run_task(ada, "add_up")
    for sql in ("SHOW PROBLEMS LIKE 'add_up'", "SELECT * FROM system.task_history WHERE name = 'add_up'"):
        wait_until(lambda sql=sql: scheduler.data(sql))
        assert "withheld" in str(scheduler.data(sql))
        assert "hidden-3" not in str(scheduler.data(sql))
        assert "hidden-3" in str(ada.data(sql))

    ada.data("CREATE STAGE payslips")
    ada.data("COPY INTO @payslips FROM wages")
    ada.data("GRANT SELECT ON default.totals TO scheduler")
    for name, body in {
        "by_variable": "BEGIN LET pay := (SELECT min(salary) FROM wages); INSERT INTO totals VALUES (:pay); END",
        "from_stage": "INSERT INTO totals SELECT salary::INT FROM @payslips",
    }.items():
        ada.data(f"CREATE TASK {name} AS {body}")
        ada.data(f"GRANT USAGE ON TASK {name} TO scheduler")
        run_task(ada, name)
        history = f"SELECT exception_text FROM task_history('{name}')"
        assert "hidden-3" in str(ada.data(history))
        assert "withheld" in str(scheduler.data(history))

    operator = new_user("operator", "SUPER ON *.*")
    ada.data("SELECT count(*) AS audited FROM wages WHERE salary = 'hidden-4'")
    audit = "SELECT statement FROM system.audit_log WHERE `user` = 'ada'"
    wait_until(lambda: "audited" in str(operator.data(audit)))
    assert "hidden-" not in str(operator.data(audit))


def test_a_task_reads_the_own_stage_of_the_user_who_wrote_it(ada, new_user):
    for sql in ("CREATE ROLE team", "GRANT CREATE TASK ON *.* TO ROLE team", "CREATE TABLE seen (a VARCHAR)"):
        ada.data(sql)
    ada.data("GRANT INSERT, DELETE ON default.seen TO ROLE team")

    def member(name, secret):
        client = new_user(name, "ROLE team")
        ada.data(f"ALTER USER {name} WITH DEFAULT_ROLE = 'team'")
        client.data(f"COPY INTO @~/own/ FROM (SELECT '{secret}' AS a)")
        return client

    def seen_after_a_run():
        ada.data("TRUNCATE TABLE seen")
        run_task(ada, "nightly")
        return ada.data("SELECT a FROM seen")

    author, colleague = member("author", "of the author"), member("colleague", "of the colleague")
    author.data("CREATE TASK nightly AS INSERT INTO seen SELECT a FROM @~/own/")
    colleague.data("ALTER TASK nightly SET COMMENT = 'reviewed'")
    assert seen_after_a_run() == [["of the author"]]
    colleague.data("ALTER TASK nightly MODIFY AS INSERT INTO seen SELECT upper(a) FROM @~/own/")
    assert seen_after_a_run() == [["OF THE COLLEAGUE"]]
    ada.data("DROP USER colleague")
    successor = member("colleague", "of the next user of the name")
    assert seen_after_a_run() == []
    author.data("ALTER TASK nightly SUSPEND")
    assert seen_after_a_run() == [["OF THE AUTHOR"]]
    successor.data("ALTER TASK nightly MODIFY AS INSERT INTO seen SELECT upper(a) FROM @~/own/")
    assert seen_after_a_run() == [["OF THE NEXT USER OF THE NAME"]]


def test_a_task_may_name_columns_like_secrets_and_the_current_user(ada):
    ada.data("CREATE TABLE usage (token_count INT, who VARCHAR)")
    body = "BEGIN INSERT INTO usage SELECT 1, current_user(); UPDATE usage SET token_count = 2; END"
    ada.data(f"CREATE TASK count_tokens AS {body}")
    ada.data("EXECUTE TASK count_tokens")
    wait_until(lambda: ada.data("SELECT * FROM usage") == [["2", "ada"]])


def test_a_role_is_not_the_user_of_its_name(ada, new_user):
    for sql in ("CREATE TOKEN kept", "CREATE ROLE ada", "GRANT CREATE TASK ON *.* TO ROLE ada"):
        ada.data(sql)
    member = new_user("member", "ROLE ada")
    ada.data("ALTER USER member WITH DEFAULT_ROLE = 'ada'")
    member.data("CREATE TASK dropping AS DROP TOKEN kept FOR USER ada")
    member.data("EXECUTE TASK dropping")
    wait_until(lambda: ada.data("SELECT state FROM task_history('dropping')") == [["FAILED"]])
    assert "kept" in str(ada.data("SHOW TOKENS"))


def test_a_new_user_of_a_dropped_name_sees_nothing_of_the_old_one(ada, new_user):
    ada.data("CREATE TABLE pay AS SELECT number FROM numbers(5)")
    old = new_user("temp", "SELECT, INSERT ON default.pay")
    old.data("INSERT INTO pay VALUES (6)")
    assert len(old.data("SELECT statement FROM system.jobs")) == 1
    page = old.start("SELECT * FROM pay", pagination={"max_rows_per_page": 1, "wait_time_secs": 100})
    ada.data("DROP USER temp")
    new = new_user("temp")
    assert new.data("SELECT statement FROM system.jobs") == []
    assert "not found: it has expired" in new.send("GET", page["next_uri"]).json()["error"]["message"]


def test_a_ticket_cannot_end_the_transaction_of_another_user(shop, ada, new_user):
    new_user("guest")
    session = ada.pages_from(ada.start("BEGIN"))[-1]["session"]
    [[transaction]] = ada.data("SELECT id FROM system.transactions WHERE phase = 'open'")
    handle = {"id": str(uuid.uuid4()), "sql": "ROLLBACK", "session": "s", "user": "guest", "database": "default"}

    def field(number, value):
        return bytes([number << 3 | 2, len(value) & 127 | 128, len(value) >> 7]) + value

    kind = b"type.googleapis.com/arrow.flight.protocol.sql.TicketStatementQuery"
    ticket = field(1, kind) + field(2, field(1, json.dumps(handle | {"transaction": {"id": transaction}}).encode()))
    with flight.connect(shop.address) as client:
        options = flight.FlightCallOptions(headers=[client.authenticate_basic_token("guest", PASSWORD)])
        with pytest.raises(Exception, match="does not exist or has expired"):
            client.do_get(flight.Ticket(ticket), options).read_all()
    assert ada.data("SELECT id FROM system.transactions WHERE phase = 'open'") == [[transaction]]
    ada.data("ROLLBACK", session=session)


def test_or_replace_spares_a_table_that_another_user_created_meanwhile(ada, new_user):
    builder = new_user("builder", "CREATE ON default.*")
    slow = "CREATE OR REPLACE TABLE contested AS SELECT count(md5(number::VARCHAR)) AS c FROM numbers(1000000)"
    replacing = threading.Thread(target=lambda: builder.pages_from(builder.start(slow)))
    replacing.start()
    wait_until(lambda: "contested" in str(ada.data("SHOW JOBS")))
    ada.data("CREATE OR REPLACE TABLE contested (important INT)")
    replacing.join()
    assert [row[0] for row in ada.data("DESC contested")] == ["important"]


def test_the_files_of_the_server_are_not_in_a_stage_above_them(shop, ada):
    (shop.data_dir / "mine.csv").write_text("1\n")
    (shop.data_dir.parent / "key.csv").symlink_to(shop.data_dir / "sealing.key")
    ada.data("CREATE TABLE stored AS SELECT 1 AS a")
    ada.data(f"CREATE STAGE above URL = 'fs://{shop.data_dir.parent}/' FILE_FORMAT = (TYPE = CSV)")
    assert [row[0] for row in ada.data("LIST @above")] == ["data.log", "data/mine.csv"]
    for read in ("@above/data/warehouse/", "@above (FILES => ('data/sealing.key'))", "@above (FILES => ('key.csv'))"):
        assert "outside the allowed directories" in error(ada, f"SELECT $1 FROM {read}")
    assert stat.S_IMODE((shop.data_dir / "raft").stat().st_mode) == 0o700


def test_secrets_and_control_characters_reach_neither_the_log_nor_the_terminal(shop, ada, monkeypatch):
    ada.data("SET VARIABLE k = 'hush'")
    name = '"\x1b[2J\nINFO forged"'
    ada.data(f"SELECT 'https://example.com/a?signature=hush' AS {name} /* SECRET_ACCESS_KEY = 'hush' */")
    log = shop.log_text()
    assert "INFO forged" in log and "\nINFO forged" not in log and "\x1b" not in log and "hush" not in log
    monkeypatch.setenv("STEVEDORE_PASSWORD", PASSWORD)
    shown = shop.sql_shell("--user", "ada", "-e", 'SELECT * FROM "\x1b[2J"').stderr
    assert "does not exist" in shown and "\x1b" not in shown


@pytest.fixture
def signed_url():
    """The URL of a file, without its signature, which must be `hush-1` or `hush-2`."""

    class Files(BaseHTTPRequestHandler):
        def do_HEAD(self):
            self.send_response(200 if re.fullmatch(r"/a.csv\?v=1&X-Amz-Signature=hush-[12]", self.path) else 403)
            self.send_header("content-length", "2")
            self.end_headers()

        def do_GET(self):
            self.do_HEAD()
            self.wfile.write(b"1\n")

    with ThreadingHTTPServer(("127.0.0.1", 0), Files) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}/a.csv?v=1&X-Amz-Signature="
        server.shutdown()


def test_the_signature_of_a_url_is_neither_stored_nor_shown(shop, ada, signed_url, monkeypatch):
    csv = "FILE_FORMAT = (TYPE = CSV)"
    ada.data("CREATE TABLE signed (a INT)")
    ada.data("CREATE CONNECTION web STORAGE_TYPE = 'https'")
    ada.data(f"CREATE STAGE signed URL = '{signed_url}hush-0' {csv}")
    assert "hush" not in error(ada, "COPY INTO signed FROM @signed")
    ada.data(f"ALTER STAGE signed SET URL = '{signed_url}hush-1'")
    ada.data("ALTER STAGE signed SET CONNECTION = (CONNECTION_NAME = 'web')")
    for source in ("@signed", f"'{signed_url}hush-1' {csv}", "@signed"):
        ada.data(f"COPY INTO signed FROM {source}")
        assert ada.data("SELECT count(*) FROM signed") == [["1"]]
    assert ada.data(f"SELECT $1 FROM '{signed_url}hush-2' (FILE_FORMAT => 'csv')") == [["1"]]
    monkeypatch.setenv("STEVEDORE_PASSWORD", PASSWORD)
    renewed = shop.sql_shell("--user", "ada", "-e", f"COPY INTO signed FROM '{signed_url}hush-2' {csv}")
    assert "loaded before with another signature" in renewed.stderr
    assert "password" in error(ada, "CREATE CONNECTION c STORAGE_TYPE = 's3' ENDPOINT_URL = 'http://me:hush@127.0.0.1'")
    stored = [file for file in shop.data_dir.rglob("*") if file.is_file() and b"hush-" in file.read_bytes()]
    assert stored == [] and "hush-" not in shop.log.read_text()
    ada.data(f"CREATE TASK signed AS COPY INTO signed FROM '{signed_url}hush-1' {csv}")
    for listing in ("DESC STAGE signed", "DESC TASK signed"):
        assert "v=1&X-Amz-Signature=******" in str(ada.data(listing))
    for listing in ("SHOW STAGES", "SHOW TASKS", "SHOW JOBS", "LIST @signed", "SELECT * FROM system.load_history"):
        assert "hush-" not in str(ada.data(listing))


def test_no_other_worker_joins_a_local_server(shop, ada, tmp_path):
    address, log = re.search(r"cluster_address=(\S+)", shop.log.read_text())[1], tmp_path / "log"
    command = [binary(), "worker", "--id", "other", "--coordinator", address, "--data-dir", tmp_path]
    command += ["--flight-listen", "127.0.0.1:0"]
    with open(log, "wb") as output, subprocess.Popen(command, stdout=output, stderr=output) as worker:
        try:
            wait_until(lambda: "serves only the worker in the same process" in log.read_text())
        finally:
            worker.kill()
    assert ada.data("SELECT id FROM system.workers") == [["local"]]


def test_one_user_gets_half_of_the_transactions(tmp_path):
    with Server(tmp_path / "data") as server:
        Http(server).data(f"CREATE USER ada IDENTIFIED BY '{PASSWORD}' WITH DEFAULT_ROLE = 'account_admin'")
        ada, bob = Http(server, ("ada", PASSWORD)), Http(server, ("bob", PASSWORD))
        ada.data(f"CREATE USER bob IDENTIFIED BY '{PASSWORD}'")
        for _ in range(500):
            bob.data("BEGIN")
        assert "user 'bob' has 500 open transactions" in error(bob, "BEGIN")
        ada.data("BEGIN")


ENDLESS_JOINS = [
    "SELECT count(*) FROM numbers(1000000) a, numbers(1000000) b WHERE a.number + b.number = -1",
    "SELECT count(*) FROM numbers(1000000) a JOIN numbers(1000000) b"
    " ON a.number % 2 = b.number % 2 AND a.number + b.number = -1",
    "SELECT max(a.number + b.number) FROM numbers(1000000) a, numbers(1000000) b",
]


@pytest.mark.parametrize("join", ENDLESS_JOINS)
def test_a_long_join_lets_other_queries_run_and_stops_when_it_is_killed(shop, ada, join):
    running = [ada.start(join, pagination={"wait_time_secs": 1}) for _ in range(2)]
    assert ada.data("SELECT 1") == [["1"]]
    for page in running:
        assert page["next_uri"] and ada.send("GET", page["kill_uri"]).ok
    wait_until(shop.is_idle)


@pytest.mark.parametrize("start", ["", "CREATE TABLE never AS "])
def test_the_statement_timeout_ends_queries_and_jobs(shop, ada, start):
    sql = f"SETTINGS (statement_timeout = 1) {start}{ENDLESS_JOINS[0]}"
    assert "cancelled after 1 s because it reached statement_timeout" in error(ada, sql)
    wait_until(shop.is_idle)
    assert "never" not in str(ada.data("SHOW TABLES"))


def test_a_stage_is_not_altered_to_use_the_identity_of_the_machine(tmp_path):
    environment = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "key", "AWS_EC2_METADATA_DISABLED": "true"}
    arguments = ["--allow-ambient-credentials", "--allow-private-network"]
    with Server(tmp_path / "data", arguments=arguments, environment=environment) as server:
        Http(server).data(f"CREATE USER ada IDENTIFIED BY '{PASSWORD}' WITH DEFAULT_ROLE = 'account_admin'")
        ada, bob = Http(server, ("ada", PASSWORD)), Http(server, ("bob", PASSWORD))
        ada.data(f"CREATE USER bob IDENTIFIED BY '{PASSWORD}'")
        ada.data("GRANT CREATE STAGE ON *.* TO bob")
        place = f"ENDPOINT_URL = 'http://127.0.0.1:{server.http_port}' REGION = 'us-east-1'"
        bob.data(f"CREATE STAGE s URL = 's3://b/' CONNECTION = ({place} ACCESS_KEY_ID = 'a' SECRET_ACCESS_KEY = 'b')")
        assert "the server's own permissions" in error(bob, f"ALTER STAGE s SET CONNECTION = ({place})")
