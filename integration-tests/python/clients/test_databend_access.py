"""Who may send SQL to the HTTP port: accounts, tokens, web pages, ports that are open for metrics."""

import subprocess

import databend_driver
import pytest

from stevedore_server import Server, binary
from support.databend_clients import ENDLESS, Http, connect, refusal, rows, wait_until

ADA, BOB = ("ada", "a-long-password"), ("bob", "another-long-password")
QUERY = {"sql": "SELECT 1"}


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    """A server where ada is the administrator and bob may do nothing."""
    with Server(tmp_path_factory.mktemp("shop") / "data") as server:
        Http(server).data(f"CREATE USER ada IDENTIFIED BY '{ADA[1]}' WITH DEFAULT_ROLE = 'account_admin'")
        for sql in (
            f"CREATE USER bob IDENTIFIED BY '{BOB[1]}'",
            "CREATE TABLE orders (id INT)",
            "CREATE STAGE landing",
        ):
            Http(server, ADA).data(sql)
        yield server


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


def test_each_route_needs_a_sign_in_and_probes_need_none(shop):
    nobody = Http(shop, None)
    for method, paths in {
        "POST": "query query/ verify session/login session/logout session/refresh session/heartbeat",
        "GET": "query/a query/a/page/0 query/a/final query/a/kill",
        "PUT": "upload_to_stage streaming_load",
    }.items():
        for path in paths.split():
            assert refusal(nobody.send(method, f"/v1/{path}")) == (401, 5100), path
    assert all(nobody.send("GET", path).ok for path in ("/health", "/ready", "/metrics"))


def test_drivers_sign_in_with_a_password_or_an_access_token(shop):
    token = connect(shop, account=":".join(ADA)).query_row("CREATE TOKEN etl")["token_secret"]
    assert rows(connect(shop, access_token=token), "SELECT count(*) FROM orders") == [(0,)]
    assert Http(shop, BOB).send("POST", "/v1/verify").json()["user"] == "bob"
    with pytest.raises(databend_driver.Error, match="user 'ada': wrong user name or password"):
        connect(shop, account="ada:wrong")


def test_privileges_hold_whatever_the_session_claims(shop):
    bob = Http(shop, BOB)
    assert bob.start("SELECT * FROM orders", session={"role": "account_admin"})["error"]["code"] == 1025
    assert bob.start("CREATE DATABASE more")["error"]["code"] == 1063
    upload = bob.send(
        "PUT", "/v1/upload_to_stage", headers={"X-DATABEND-STAGE-NAME": "landing"}, files={"upload": b"1"}
    )
    assert refusal(upload) == (404, 2501)
    ada = connect(shop, account=":".join(ADA))
    recorded = "SELECT action FROM system.audit_log WHERE \"user\" = 'bob' AND client = '127.0.0.1'"
    wait_until(lambda: {("PUT",), ("CREATE DATABASE",)} <= set(rows(ada, recorded)))
    ada.exec("SET ROLE public")
    ada.exec("SET SECONDARY ROLES NONE")
    with pytest.raises(databend_driver.Error, match="1063"):
        ada.exec("CREATE DATABASE more")


def test_another_users_query_and_transaction_are_not_there(shop):
    ada, bob = Http(shop, ADA), Http(shop, BOB)
    session = ada.start("BEGIN")["session"]
    first = ada.start(ENDLESS, "of-ada")
    for uri in ("next_uri", "stats_uri", "kill_uri", "final_uri"):
        assert bob.send("GET", first[uri]).status_code == 404
    assert bob.start("SELECT 5", "of-ada")["data"] == [["5"]]
    assert bob.start("COMMIT", session=session)["error"]["code"] == 5111
    assert ada.send("GET", first["next_uri"]).json()["data"]
    assert ada.start("SELECT 1", session=session)["session"]["txn_state"] == "Active"


def test_tokens_are_refreshed_until_logout(shop):
    assert "tokens" not in Http(shop, BOB).send("POST", "/v1/session/login?disable_session_token=true").json()
    first, http = Http(shop, BOB).send("POST", "/v1/session/login").json()["tokens"], Http(shop, None)
    second = http.send("POST", "/v1/session/refresh", headers=bearer(first["refresh_token"])).json()["tokens"]
    assert http.send("POST", "/v1/session/logout", headers=bearer(second["session_token"])).ok
    assert refusal(http.send("POST", "/v1/query", json=QUERY, headers=bearer(first["session_token"]))) == (401, 5101)
    assert refusal(http.send("POST", "/v1/session/refresh", headers=bearer(second["refresh_token"]))) == (401, 5102)


def test_a_link_needs_no_sign_in_and_ends_with_its_user(shop):
    ada, nobody = Http(shop, ADA), Http(shop, None)
    ada.data("CREATE USER eve IDENTIFIED BY 'a-third-long-password'")
    [[method, _, url]] = Http(shop, ("eve", "a-third-long-password")).data("PRESIGN UPLOAD @~/a")
    assert nobody.send(method, url, data=b"1").ok
    ada.data("DROP USER eve")
    assert refusal(nobody.send(method, url, data=b"2")) == (403, 1063)


def test_wrong_passwords_are_slowed_down(tmp_path):
    (tmp_path / "password").write_text(ADA[1])
    with Server(tmp_path / "data", arguments=["--admin-password-file", tmp_path / "password"]) as server:
        mistaken = Http(server, ("admin", "wrong"))
        wait_until(lambda: "too many sign-ins" in mistaken.start("SELECT 1")["error"]["message"])


@pytest.mark.parametrize(
    "header", [{"Origin": "https://page.example"}, {"Host": "page.example"}, {"X-Forwarded-For": "192.0.2.1"}]
)
def test_neither_web_pages_nor_proxies_reach_a_server_on_loopback(server, header):
    assert refusal(Http(server).send("POST", "/v1/query", json=QUERY, headers=header)) == (403, 1063)
    assert Http(server).send("GET", "/metrics", headers=header).ok


@pytest.mark.parametrize(
    ("host", "flag", "takes_sql"),
    [("0.0.0.0", "--insecure", False), ("127.0.0.1", "--http-sql=false", False), ("127.0.0.1", "--http-sql", True)],
)
def test_sql_from_other_machines_needs_the_operators_word(tmp_path, host, flag, takes_sql):
    server = Server(tmp_path / "data", arguments=[flag])
    server.command[server.command.index("--http") + 1] = f"{host}:{server.http_port}"
    with server:
        http = Http(server)
        assert http.send("GET", "/metrics").ok
        for headers in ({}, {"Host": "stevedore.example"}):
            answer = http.send("POST", "/v1/query", json=QUERY, headers=headers)
            assert answer.ok if takes_sql else "--http-sql" in answer.text
        assert http.send("POST", "/v1/query", json=QUERY, headers={"Origin": "null"}).status_code == 403


def test_a_new_server_that_takes_sql_from_others_gets_an_administrator(tmp_path):
    subprocess.run([binary(), "certs", "--out", tmp_path / "c", "--coordinator", "a"], check=True, capture_output=True)
    pair = ["--tls-cert", tmp_path / "c/a/tls.crt", "--tls-key", tmp_path / "c/a/tls.key"]
    server = Server(tmp_path / "data", arguments=["--http-sql", *pair])
    server.command[server.command.index("--http") + 1] = f"0.0.0.0:{server.http_port}"
    with server, pytest.raises(databend_driver.Error, match="authentication failed for user 'root'"):
        connect(server, sslmode="require", tls_ca_file=tmp_path / "c/ca.crt")
