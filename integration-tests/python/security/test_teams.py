"""What REVOKE ends, what SUPER does not include, and what errors tell one team about another."""

import itertools
import json
import subprocess
from pathlib import Path

import pytest

from stevedore_server import Server, binary
from support.databend_clients import Http, wait_until
from support.mocks.cloud_mocks import serving
from support.mocks.fake_bucket import FakeBucket
from support.mocks.fake_sqs import object_created
from support.mocks.slow_s3 import BUCKET

PASSWORD = "a long password"
TOKEN = "0123456789abcdef"
REVOKED = "may no longer use"
INTEGRATION = "NOTIFICATION INTEGRATION"
numbers = itertools.count()


class Team(Http):
    """A user, whose role, database and other objects have the same name."""

    def __init__(self, server, name):
        super().__init__(server, (name, PASSWORD))
        self.name = name

    def __str__(self):
        return self.name

    def post(self, script):
        return self.send("POST", "/api/v1/statements", json={"sql": script})

    def sql(self, script):
        response = self.post(script)
        assert response.ok, response.text
        return response.json()["results"][-1]["rows"]

    def error(self, script):
        response = self.post(script)
        assert not response.ok, script
        return response.text


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("team-files").resolve()


@pytest.fixture(scope="module")
def server(tmp_path_factory, folder):
    with Server(tmp_path_factory.mktemp("teams") / "data", allow_fs=[folder], allow_private_network=True) as server:
        Http(server).data(f"CREATE USER admin IDENTIFIED BY '{PASSWORD}' WITH DEFAULT_ROLE = 'account_admin'")
        yield server


@pytest.fixture
def admin(server):
    return Team(server, "admin")


def new_team(server):
    name = f"team_{next(numbers):02}"
    Team(server, "admin").sql(f"""
        CREATE ROLE {name}; CREATE DATABASE {name}; GRANT OWNERSHIP ON {name}.* TO ROLE {name};
        CREATE TABLE {name}.t (v INT);
        GRANT CREATE STAGE, CREATE PIPE, CREATE TASK, CREATE CONNECTION ON *.* TO ROLE {name};
        CREATE USER {name} IDENTIFIED BY '{PASSWORD}' WITH DEFAULT_ROLE = '{name}'""")
    return Team(server, name)


@pytest.fixture
def a(server):
    return new_team(server)


@pytest.fixture
def b(server):
    return new_team(server)


@pytest.fixture
def operator(admin, a):
    admin.sql(f"GRANT SUPER ON *.* TO ROLE {a}")
    return a


@pytest.fixture
def bucket(b):
    """Team b has a connection to it."""
    with FakeBucket() as bucket:
        keys = "ACCESS_KEY_ID = 'id' SECRET_ACCESS_KEY = 'key' REGION = 'us-east-1'"
        b.sql(f"CREATE CONNECTION {b} STORAGE_TYPE = 's3' ENDPOINT_URL = '{bucket.endpoint}' {keys}")
        bucket.put("1.csv", b"1\n")
        yield bucket


@pytest.fixture
def service():
    """Stands in for an empty catalog and for a webhook."""
    with serving(lambda _: (200, {}, b'{"defaults": {}, "overrides": {}, "namespaces": []}')) as service:
        yield service


def create_stage(name, connection):
    source = f"URL = 's3://{BUCKET}/' CONNECTION = (CONNECTION_NAME = '{connection}')"
    return f"CREATE STAGE {name} {source} FILE_FORMAT = (TYPE = CSV)"


def access(connection):
    return f"ACCESS CONNECTION ON CONNECTION {connection}"


def test_revoke_ends_every_use_of_a_stage_and_frees_the_connection(a, b, bucket):
    b.sql(f"GRANT {access(b)} TO ROLE {a}")
    a.sql(f"{create_stage(a, b)}; CREATE PIPE {a} AS COPY INTO {a}.t FROM @{a}; LIST @{a}")
    assert a.name not in b.error(f"DROP CONNECTION {b}")
    b.sql(f"REVOKE {access(b)} FROM ROLE {a}")
    for statement in [
        f"LIST @{a}",
        f"PRESIGN @{a}/1.csv",
        f"PRESIGN UPLOAD @{a}/2.csv",
        f"SELECT $1 FROM @{a}",
        f"SELECT * FROM list_stage(location => '@{a}')",
        f"SELECT * FROM infer_schema(location => '@{a}')",
        f"COPY INTO {a}.t FROM @{a}",
        f"COPY INTO @{a} FROM {a}.t",
        f"VERIFY {a}.t FROM @{a}",
        f"REMOVE @{a}",
        f"ALTER PIPE {a} REFRESH",
    ]:
        assert REVOKED in a.error(statement), statement
    for method in ("GET", "PUT"):
        assert REVOKED in a.send(method, f"/api/v1/stages/{a}/files?path=2.csv").text
    b.sql(f"GRANT {access(b)} TO ROLE {a}")
    assert len(a.sql(f"LIST @{a}")) == 1
    b.sql(f"REVOKE {access(b)} FROM ROLE {a}; DROP CONNECTION {b}")
    a.sql(f"DESC STAGE {a}; DROP STAGE {a}")


@pytest.mark.parametrize(
    ("give", "take"),
    [
        ("GRANT {access} TO USER {a}", "REVOKE {access} FROM USER {a}"),
        ("GRANT ROLE {b} TO USER {a}", "REVOKE ROLE {b} FROM USER {a}"),
        ("GRANT OWNERSHIP ON CONNECTION {b} TO ROLE {a}", "GRANT OWNERSHIP ON CONNECTION {b} TO ROLE {b}"),
        ("GRANT {access} TO ROLE {a}", "REVOKE {access} FROM ROLE {a}; DROP ROLE {a}"),
    ],
)
def test_giving_a_stage_to_the_administrators_does_not_outlast_the_privilege(admin, a, b, bucket, give, take):
    admin.sql(give.format(a=a, b=b, access=access(b)))
    a.sql(f"{create_stage(a, b)}; GRANT READ ON STAGE {a} TO USER {a}")
    a.sql(f"GRANT OWNERSHIP ON STAGE {a} TO ROLE account_admin; LIST @{a}")
    admin.sql(take.format(a=a, b=b, access=access(b)))
    assert REVOKED in a.error(f"LIST @{a}")


def test_a_stage_can_be_shared_or_given_away_without_its_connection(admin, a, b, bucket):
    b.sql(f"{create_stage(a, b)}; GRANT OWNERSHIP ON STAGE {a} TO ROLE {a}")
    b.sql(f"{create_stage(b, b)}; GRANT READ ON STAGE {b} TO ROLE {a}")
    admin.sql(f"DROP USER {b}")
    a.sql(f"LIST @{a}; LIST @{b}")
    admin.sql(f"DROP ROLE {b}")
    a.sql(f"LIST @{b}")


def test_revoke_ends_a_local_stage_and_its_links(server, admin, a, folder):
    (folder / "1.csv").write_text("1\n")
    admin.sql(f"GRANT READ, WRITE ON *.* TO ROLE {a}")
    a.sql(f"CREATE STAGE {a} URL = 'fs://{folder}/'")
    link, anyone = a.data(f"PRESIGN @{a}/1.csv")[0][2], Http(server, None)
    admin.sql(f"REVOKE WRITE ON *.* FROM ROLE {a}")
    assert REVOKED in a.error(f"REMOVE @{a}")
    assert anyone.send("GET", link).text == "1\n"
    admin.sql(f"REVOKE READ ON *.* FROM ROLE {a}")
    assert "lost access" in anyone.send("GET", link).text


def test_withheld_events_reveal_no_names_and_lose_no_files(server, admin, a, b, bucket):
    def announce(name):
        Http(server, None).send("POST", f"/v1/events/{a}?token={TOKEN}", data=object_created(BUCKET, name))
        return str(a.sql("SELECT * FROM system.pipe_files") + a.sql(f"SELECT SYSTEM$PIPE_STATUS('{a}')"))

    b.sql(f"{create_stage(b, b)}; GRANT READ ON STAGE {b} TO ROLE {a}")
    admin.sql(f"""
        CREATE {INTEGRATION} {a} TYPE = HTTP ENABLED = TRUE HTTP = (TOKEN = '{TOKEN}');
        CREATE PIPE {a} AUTO_INGEST = TRUE INTEGRATION = '{a}' MAX_DELAY = 0 AS COPY INTO {a}.t FROM @{b};
        GRANT OWNERSHIP ON PIPE {a} TO ROLE {a}""")
    wait_until(lambda: a.data(f"SELECT v FROM {a}.t"))
    assert "shared.csv" in announce("shared.csv")
    b.sql(f"REVOKE READ ON STAGE {b} FROM ROLE {a}")
    bucket.put("private.csv", b"2\n")
    assert "private.csv" not in announce("private.csv")
    b.sql(f"GRANT READ ON STAGE {b} TO ROLE {a}")
    # Any change ends the pause between the attempts of a stalled pipe.
    a.sql(f"ALTER PIPE {a} SET COMMENT = 'again'")
    wait_until(lambda: a.data(f"SELECT sum(v) FROM {a}.t") == [["3"]])


def test_events_name_only_files_that_the_keys_of_a_stage_can_see(server, admin, a, bucket) -> None:
    def is_accepted(name: str) -> bool:
        bucket.put(name, b"2\n")
        return Http(server, None).send("POST", f"/v1/events/{a}?token={TOKEN}", data=object_created(BUCKET, name)).ok

    def announce(name: str) -> str:
        assert is_accepted(name)
        return str(a.sql("SELECT * FROM system.pipe_files") + a.sql(f"SELECT SYSTEM$PIPE_STATUS('{a}')"))

    # The keys cannot list, and can read only some files.
    respond = bucket.respond
    bucket.respond = lambda target, headers: respond(f"/{BUCKET}/private" if "list-type" in target else target, headers)
    bucket.denied.add("private")
    keys = f"ENDPOINT_URL = '{bucket.endpoint}' ACCESS_KEY_ID = 'id' SECRET_ACCESS_KEY = 'key' REGION = 'us-east-1'"
    a.sql(f"CREATE STAGE {a} URL = 's3://{BUCKET}/' CONNECTION = ({keys}) FILE_FORMAT = (TYPE = CSV)")
    admin.sql(f"""
        CREATE {INTEGRATION} {a} TYPE = HTTP ENABLED = TRUE HTTP = (TOKEN = '{TOKEN}');
        CREATE PIPE {a} AUTO_INGEST = TRUE INTEGRATION = '{a}' MAX_DELAY = 0 AS COPY INTO {a}.t FROM @{a};
        GRANT OWNERSHIP ON PIPE {a} TO ROLE {a}""")
    assert "private.csv" not in announce("private.csv")
    assert "readable.csv" in announce("readable.csv")
    assert "private_too.csv" not in announce("private_too.csv")

    # While the keys do not work at all, the sender keeps the event, because no listing would find the file.
    bucket.denied.add("")
    assert not is_accepted("late.csv")
    bucket.denied.remove("")
    assert "late.csv" in announce("late.csv")


def test_a_failed_refresh_quotes_values_only_to_readers_of_the_changes(a, b) -> None:
    a.sql(f"""
        CREATE TABLE {a}.changes (id INT NOT NULL, flag VARCHAR);
        CREATE TABLE {a}.k FROM CHANGES {a}.changes ON (id) DELETE WHEN flag::INT = 1;
        INSERT INTO {a}.changes VALUES (1, 'private'); GRANT ALL ON {a}.k TO ROLE {b}""")
    assert "private" in a.error(f"ALTER TABLE {a}.k REFRESH")
    for action in ["REFRESH", "DETACH CHANGES"]:
        response = b.post(f"ALTER TABLE {a}.k {action}").text
        assert "withheld" in response and "private" not in response


def test_create_role_does_not_change_existing_roles(admin, a, b) -> None:
    admin.sql(f"GRANT CREATE ROLE ON *.* TO ROLE {a}")
    a.sql(f"CREATE OR ALTER ROLE {b}")
    assert "DROP ROLE" in a.error(f"CREATE OR ALTER ROLE {b} COMMENT = 'changed'")
    admin.sql(f"GRANT DROP ROLE ON *.* TO ROLE {a}")
    a.sql(f"CREATE OR ALTER ROLE {b} COMMENT = 'changed'")


def test_an_owner_applies_a_grant_to_a_role_that_it_cannot_list(server, a, b, tmp_path) -> None:
    script = tmp_path / "grant.sql"
    script.write_text(f"CREATE OR ALTER TABLE {a}.own (v INT); GRANT SELECT ON {a}.own TO ROLE {b}")
    environment = {"STEVEDORE_USER": a.name, "STEVEDORE_PASSWORD": PASSWORD}
    subprocess.run([binary(), "apply", script, "--addr", server.address], env=environment, check=True, timeout=120)
    assert b.sql(f"SELECT v FROM {a}.own") == []


def test_appending_a_changed_file_is_not_recommended_for_lack_of_delete(server, a, b, bucket):
    def questions():
        environment = {"STEVEDORE_USER": b.name, "STEVEDORE_PASSWORD": PASSWORD}
        command = [binary(), "fix", "--json", "--addr", server.address]
        shown = subprocess.run(command, env=environment, capture_output=True, check=False, timeout=120)
        return [question for fix in json.loads(shown.stdout)["fixes"] for question in fix["questions"]]

    a.sql(f"GRANT SELECT, INSERT ON {a}.t TO ROLE {b}")
    b.sql(f"{create_stage(b, b)}; CREATE PIPE {b} AS COPY INTO {a}.t FROM @{b}; ALTER PIPE {b} REFRESH")
    wait_until(lambda: b.data(f"SELECT v FROM {a}.t"))
    bucket.put("1.csv", b"1\n2\n")
    b.sql(f"ALTER PIPE {b} REFRESH")
    wait_until(questions)
    [question] = questions()
    assert "DELETE privilege" in question["question"] and not question["has_recommendation"]


def test_a_catalog_signs_only_while_its_creator_has_the_connection(admin, operator, b, bucket, service):
    options = f"ADDRESS = '{service.url}' CONNECTION_NAME = '{b}' \"rest.auth.type\" = 'sigv4'"
    create = f"CREATE CATALOG signed TYPE = ICEBERG CONNECTION = ({options})"
    assert "does not exist" in operator.error(create) and not service.requests
    b.sql(f"GRANT {access(b)} TO ROLE {operator}")
    operator.sql(f"{create}; SHOW DATABASES FROM signed")
    b.sql(f"REVOKE {access(b)} FROM ROLE {operator}")
    assert REVOKED in admin.error("SHOW DATABASES FROM signed")


def test_super_rotates_the_secret_of_any_catalog_but_moves_only_its_own(admin, operator, service):
    def create(name, path, token):
        options = f"ADDRESS = '{service.url}/{path}' TOKEN = '{token}'"
        return f"CREATE OR REPLACE CATALOG {name} TYPE = ICEBERG CONNECTION = ({options})"

    admin.sql(create("lake", "here", "old"))
    operator.sql(create("lake", "here", "new"))
    assert "GRANT SELECT ON CATALOG lake" in operator.error(create("lake", "there", "new"))
    operator.sql(f"{create('own', 'here', 'old')}; {create('own', 'there', 'old')}")


def test_super_registers_no_files_of_another_table(operator, b):
    def register(name, location):
        return f"CREATE TABLE {operator}.{name} FROM ICEBERG '{location}'"

    b.sql(f"INSERT INTO {b}.t VALUES (1)")
    table = b.send("GET", f"/iceberg/v1/namespaces/{b}/tables/t").json()
    location, directory = table["metadata-location"], table["metadata"]["location"] + "-copy"
    copy = Path(directory.removeprefix("file://"), "metadata", "v1.metadata.json")
    copy.parent.mkdir(parents=True)
    copy.write_text(json.dumps(table["metadata"] | {"location": directory}))
    assert "may not register" in operator.error(register("copied", f"file://{copy}"))

    b.sql(f"DROP TABLE {b}.t")
    request = {"name": "taken", "metadata-location": location}
    assert operator.send("POST", f"/iceberg/v1/namespaces/{operator}/register", json=request).status_code == 403
    for privilege in ("SELECT", "DROP"):
        assert "may not register" in operator.error(register("taken", location))
        b.sql(f"GRANT {privilege} ON {b}.* TO ROLE {operator}")
    operator.sql(register("taken", location))


def test_super_sees_the_work_of_others_without_its_values(operator, b):
    def visible():
        rows = [operator.sql(f"SELECT * FROM system.{table}") for table in ("jobs", "audit_log")]
        return str(rows) + operator.send("GET", "/api/v1/loads?all_kinds=true").text

    b.sql(f"CREATE TABLE {b}.pay (v VARCHAR); INSERT INTO {b}.pay VALUES ('confidential')")
    assert "confidential" in b.error(f"INSERT INTO {b}.t SELECT v::INT FROM {b}.pay")
    seen = visible()
    assert f"INSERT INTO {b}.pay" in seen and "confidential" not in seen
    b.sql(f"GRANT SELECT ON {b}.* TO ROLE {operator}")
    assert "confidential" in visible()


def test_a_webhook_needs_usage_and_only_its_owner_redirects_it(server, admin, operator, b, service):
    webhook = f"TYPE = WEBHOOK ENABLED = TRUE WEBHOOK = (URL = '{service.url}' AUTHORIZATION_HEADER = 'secret')"
    operator.sql(f"CREATE {INTEGRATION} of_team {webhook}")
    admin.sql(f"CREATE {INTEGRATION} of_all {webhook}")
    move = f"ALTER {INTEGRATION} of_all SET WEBHOOK = (URL = '{service.url}/new')"
    assert "another host" in operator.error(move.replace("127.0.0.1", "localhost"))
    operator.sql(move)

    b.sql(f"CREATE TASK {b} ERROR_INTEGRATION = 'of_all' AS SELECT * FROM missing")
    assert "another URL" in operator.error(move)
    assert b.name not in operator.error(f"DROP {INTEGRATION} of_all")
    assert "no USAGE" in b.error(f"CREATE PIPE {b} ERROR_INTEGRATION = 'of_team' AS COPY INTO {b}.t FROM @~")
    operator.sql(f"GRANT USAGE ON INTEGRATION of_team TO ROLE {b}")
    b.sql(f"ALTER TASK {b} SET ERROR_INTEGRATION = 'of_team'; EXECUTE TASK {b}")
    wait_until(lambda: service.requests)
    operator.sql(f"REVOKE USAGE ON INTEGRATION of_team FROM ROLE {b}")
    b.sql(f"ACKNOWLEDGE task_failed ON TASK {b}")
    wait_until(lambda: 'stevedore_notifications_total{outcome="failed"} 1' in server.http("/metrics"))
    assert len(service.requests) == 1


def test_the_rejects_option_of_a_stage_creates_no_table_for_another_team(a, b):
    a.sql(f"CREATE STAGE {a} COPY_OPTIONS = (ON_ERROR = CONTINUE REJECTS = bad); GRANT READ ON STAGE {a} TO ROLE {b}")
    a.sql(f"COPY INTO {a}.t FROM @{a}; DESC TABLE {a}.bad; GRANT OWNERSHIP ON STAGE {a} TO ROLE {b}")
    copy = f"COPY INTO {b}.t FROM @{a}"
    assert f"REJECTS = {b}.bad" in b.error(copy)
    b.sql(f"{copy} REJECTS = {b}.bad; {copy}")


def test_conflicts_name_a_stream_only_to_those_who_see_it(admin, a, b):
    a.sql(f"INSERT INTO {a}.t VALUES (1); GRANT SELECT ON {a}.t TO ROLE {b}")
    b.sql(f"CREATE STREAM {b}.merger ON TABLE {a}.t")
    route = f"/iceberg/v1/namespaces/{a}/tables/t"
    first = a.send("GET", route).json()["metadata"]["current-snapshot-id"]
    a.sql(f"INSERT INTO {a}.t VALUES (2)")
    expiry = {"requirements": [], "updates": [{"action": "remove-snapshots", "snapshot-ids": [first]}]}
    add_column = f'ALTER TABLE {a}.t ADD COLUMN "change$action" INT'
    for user in (a, admin):
        for error in (user.send("POST", route, json=expiry).text, user.error(add_column)):
            assert "stream" in error and ("merger" in error) == (user is admin)


@pytest.mark.parametrize("name", ['"x.Y ""\'\\ TO ROLE r; SELECT 1; --"', '"to"'])
def test_hints_quote_their_names(admin, a, b, name):
    def follow_hint(user, statement, first_word, end="\0"):
        hint = user.post(statement).json()["error"]["hint"]
        response = admin.post(hint[hint.index(first_word) :].split(end)[0].replace("…", b.name))
        assert response.ok and len(response.json()["results"]) == 1, hint

    a.sql(f"""
        CREATE TABLE {a}.{name} (v INT); GRANT INSERT ON {a}.{name} TO ROLE {b};
        CREATE STAGE {name}; GRANT WRITE ON STAGE {name} TO ROLE {b};
        CREATE TASK {name} AS SELECT 1; CREATE PIPE {name} AS COPY INTO {a}.t FROM @{name}""")
    for statement in (f"SELECT * FROM {a}.{name}", f"LIST @{name}"):
        follow_hint(b, statement, "GRANT")
        b.sql(statement)
    follow_hint(a, f"SELECT * FROM {a}.{name} AT (SNAPSHOT => '1')", "SELECT", " lists them")
    a.sql(f"DROP TABLE {a}.{name}; CREATE VIEW {a}.{name} AS SELECT 1")
    for _ in ("task", "pipe", "view"):
        follow_hint(admin, f"DROP ROLE {a}", "GRANT", " first, or")
    admin.sql(f"DROP ROLE {a}")


def pipe_labels(server):
    start = 'stevedore_pipe_paused{pipe="'
    lines = server.http("/metrics").splitlines()
    return {line.removeprefix(start).rpartition('"')[0] for line in lines if line.startswith(start)}


def test_backslashes_in_pipe_names_give_distinct_series(server, a):
    for name in ("w\\", "w\\\\"):
        a.sql(f'CREATE PIPE "{name}" AS COPY INTO {a}.t FROM @~')
    wait_until(lambda: {r"w\\", r"w\\\\"} <= pipe_labels(server))


def test_metrics_can_hide_pipe_names(tmp_path):
    with Server(tmp_path / "data", arguments=["--hide-pipe-names"]) as server:
        Http(server).data("CREATE TABLE t (v INT)")
        Http(server).data("CREATE PIPE merger AUTO_INGEST = TRUE AS COPY INTO t FROM @~")
        wait_until(lambda: pipe_labels(server) and "stevedore_pipe_listings_total" in server.http("/metrics"))
        assert "merger" not in server.http("/metrics")


def test_a_keyed_table_is_refreshed_only_while_its_owner_may_read_the_changes(admin, a, b):
    create = f"CREATE TABLE {b}.k FROM CHANGES {a}.c ON (id) MAX_DELAY = 0"
    a.sql(f"CREATE TABLE {a}.c (id INT NOT NULL); GRANT SELECT ON {a}.c TO ROLE {b}")
    assert "has no ALTER" in b.error(create)
    a.sql(f"GRANT ALTER ON {a}.c TO ROLE {b}")
    assert "has no DELETE" in b.error(f"{create} CHANGE_RETENTION = 1 DAY")
    b.sql(create)
    assert "has no DELETE" in b.error(f"ALTER TABLE {b}.k SET CHANGE_RETENTION = 1 DAY")
    assert b.name not in a.error(f"DROP TABLE {a}.c")

    a.sql(f"REVOKE SELECT ON {a}.c FROM ROLE {b}; INSERT INTO {a}.c VALUES (1)")
    assert f"role '{b}', has no SELECT" in admin.error(f"ALTER TABLE {b}.k REFRESH")
    assert "has no SELECT" in b.error(f"VERIFY {b}.k")
    assert "that owner's privileges" in b.error(f"GRANT OWNERSHIP ON {b}.k TO ROLE {a}")
    assert "it owns a keyed table" in admin.error(f"DROP ROLE {b}")
    assert b.sql(f"SELECT * FROM {b}.k") == []
    a.sql(f"GRANT SELECT ON {a}.c TO ROLE {b}")
    wait_until(lambda: b.sql(f"SELECT * FROM {b}.k"))


def test_a_load_into_a_keyed_table_names_the_missing_privilege(server, a, b, tmp_path, monkeypatch):
    def load(code, *flags):
        result = server.load(tmp_path, "--into", f"{a}.k", *flags)
        assert result.returncode == code and result.stderr.count("format:") <= 1, result.stderr
        return result.stderr

    monkeypatch.setenv("STEVEDORE_USER", b.name)
    monkeypatch.setenv("STEVEDORE_PASSWORD", PASSWORD)
    (tmp_path / "1.csv").write_text("id,v\n1,2\n")
    a.sql(f"""
        CREATE TABLE {a}.k_changes (id INT NOT NULL, v INT);
        CREATE TABLE {a}.k FROM CHANGES {a}.k_changes ON (id) MAX_DELAY = 0;
        GRANT INSERT ON {a}.k TO ROLE {b}; GRANT CREATE ON {a}.* TO ROLE {b}""")
    assert "INSERT on its change table" in load(1)
    a.sql(f"REVOKE INSERT ON {a}.k FROM ROLE {b}; GRANT INSERT ON {a}.k_changes TO ROLE {b}")
    assert "SELECT on a keyed table" in load(1)
    assert "does not exist" not in load(1, "--key=id")
    a.sql(f"GRANT SELECT ON {a}.k TO ROLE {b}")
    assert "refreshes automatically" in load(0)
    wait_until(lambda: b.sql(f"SELECT * FROM {a}.k"))


def test_create_or_alter_keeps_owners_and_grants(admin, a, b):
    script = f"""CREATE OR ALTER STAGE {a} COMMENT = '{{0}}'; CREATE OR ALTER VIEW {a}.v AS SELECT {{0}} AS n;
        CREATE OR ALTER STREAM {a}.c ON TABLE {a}.t COMMENT = '{{0}}'; CREATE OR ALTER TASK {a} AS SELECT {{0}};
        CREATE OR ALTER PIPE {a} AS COPY INTO {a}.t FROM @{a} PATTERN = '{{0}}'"""
    a.sql(script.format(1))
    for grant in (f"READ ON STAGE {a}", f"SELECT ON {a}.v", f"SELECT ON {a}.c", f"USAGE ON TASK {a}"):
        a.sql(f"GRANT {grant} TO ROLE {b}")
    grants = [admin.sql(f"SHOW GRANTS FOR ROLE {team}") for team in (a, b)]
    admin.sql(script.format(2))
    assert [admin.sql(f"SHOW GRANTS FOR ROLE {team}") for team in (a, b)] == grants
    assert "OWNERSHIP" in b.error(f"EXPLAIN CREATE OR ALTER STAGE {a}")
    assert "view's owner" in admin.error(f"CREATE OR ALTER VIEW {a}.v AS SELECT * FROM {b}.t")

    # Owning the database does not give the privileges of a view's owner.
    admin.sql(f"CREATE VIEW {a}.of_admin AS SELECT 1 AS n")
    assert "may not alter" in a.error(f"CREATE OR ALTER VIEW {a}.of_admin AS SELECT 2 AS n")

    b.sql(f"CREATE TASK {b} AS LIST @{a}")
    assert "its grants" in a.post(f"CREATE OR REPLACE STAGE {a}").text
    assert f"pipe '{a}', other objects" in a.post(f"DROP STAGE {a}").text


def test_show_create_shows_only_ones_own_account(a, b):
    token = f"CREATE TOKEN t FOR USER {a} EXPIRES_IN = '90 seconds' COMMENT = 'c'"
    assert a.sql(f"{token}; SHOW CREATE TOKEN t") == [["t", token]]
    user = f"CREATE USER {a} IDENTIFIED BY '******' WITH DEFAULT_ROLE = '{a}'"
    assert a.sql(f"SHOW CREATE USER {a}") == [[a.name, user]]
    assert "is the mask" in a.error(user)
    for kind in ("USER", "ROLE", "DATABASE"):
        assert "does not exist" in b.error(f"SHOW CREATE {kind} {a}")
    assert "administrator" in b.error(f"SHOW CREATE TOKEN t FOR USER {a}")


def test_procedure_runs_with_the_privileges_of_its_caller(a, b):
    create = f"PROCEDURE {a}(v INT) RETURNS INT AS 'INSERT INTO {a}.t VALUES (:v)'"
    a.sql(f"CREATE {create}; CALL PROCEDURE {a}(1)")
    assert b.sql("SHOW PROCEDURES") == []
    for call in [f"CALL PROCEDURE {a}(2)", f"EXECUTE IMMEDIATE 'CALL PROCEDURE {a}(2)'"]:
        assert f"procedure '{a}' does not exist" in b.error(call)
    a.sql(f"GRANT ACCESS PROCEDURE ON PROCEDURE {a}(INT) TO ROLE {b}; GRANT SELECT ON {a}.t TO ROLE {b}")
    assert "has no INSERT" in b.error(f"CALL PROCEDURE {a}(2)")
    for change in [f"CREATE OR ALTER {create}", f"CREATE {create.replace('v INT', 'v DATE')}", f"DROP PROCEDURE {a}"]:
        assert "has no OWNERSHIP" in b.error(change)
    a.sql(f"GRANT INSERT ON {a}.t TO ROLE {b}; CREATE OR REPLACE {create}")
    assert len(b.sql(f"CALL PROCEDURE {a}(2); SELECT * FROM {a}.t")) == 2
    a.sql(f"DROP PROCEDURE {a}; CREATE {create}")
    assert b.sql("SHOW PROCEDURES") == []
