"""Nested JSON and XML, modelled on GH Archive, Bluesky's event stream and Stack Exchange's dumps."""

from benchmarks.speed.data.synthetic import Target

API = "https://api.example.org"
ACCOUNT_LINKS = "picture profile fans idols snippets favorites projects activity"
PROJECT_LINKS = """mirrors secrets groups webhooks activity heads labels objects folders checks dialects revisions
    remarks files diffs mergers tarball packages tickets reviews roadmap badges versions"""


def struct(**fields: str) -> str:
    """A DuckDB struct of SQL expressions."""
    return "{" + ", ".join(f"'{name}': {value}" for name, value in fields.items()) + "}"


def links(owner: str, names: str) -> dict[str, str]:
    return {f"{name}_url": f"concat('{API}/', {owner}, '/{name}')" for name in names.split()}


def random_id(salt: str) -> str:
    return f"below(1e9, n, '{salt}')"


def random_time(salt: str) -> str:
    return f"strftime(TIMESTAMP '2025-01-01' + to_seconds(below(1e7, n, '{salt}')), '%Y-%m-%dT%H:%M:%SZ')"


def account(role: str) -> str:
    urls = links("'users/' || login", ACCOUNT_LINKS)
    return struct(login="login", id=random_id(role), **urls, type="'User'", is_staff="false")


def branch(side: str) -> str:
    project = struct(
        id=random_id(side),
        path="project",
        is_private="false",
        owner=account(f"{side} owner"),
        about="about",
        created_at=random_time(side),
        **links("'repos/' || project", PROJECT_LINKS),
        kilobytes=f"below(1e5, n, '{side} size')",
        license=struct(key="'isc'", name="'ISC'"),
        keywords="string_split(about, ' ')[:3]",
    )
    return struct(sha=f"sha1('{side}' || n)", user=account(f"{side} user"), repo=project)


def ticket(**more_fields: str) -> str:
    label = struct(id="below(1e9, n, tag)", name="tag", is_default="false")
    return struct(
        id=random_id("ticket"),
        number="below(9000, n, 'number')",
        title="title",
        user=account("reporter"),
        state="'open'",
        closed_at="NULL",
        created_at=random_time("ticket"),
        labels=f"[{label} for tag in string_split(about, ' ')[:below(3, n, 'labels')]]",
        **links("'repos/' || project", "page remarks activity"),
        body="""concat(report, chr(13), chr(10), chr(13), chr(10), '"', excerpt, '"')""",
        **more_fields,
    )


def repository_payloads() -> list[tuple[str, int, str]]:
    """Each event type, with its share in percent and its payload."""
    commit = struct(
        sha="sha1(n || '.' || place)",
        author=struct(email="login || '@example.org'", name="login"),
        message="array_to_string(string_split(reply, ' ')[1 + 10 * place:][:2 + below(19, n, place)], ' ')",
        is_new="true",
        url=f"concat('{API}/repos/', project, '/commits/', sha1(n || '.' || place))",
    )
    push = struct(
        push_id=random_id("push"),
        ref="'refs/heads/trunk'",
        head="sha1('new' || n)",
        before="sha1('old' || n)",
        commits=f"[{commit} for place in range(any_of([1, 1, 1, 2, 5], n, 'commits'))]",
    )
    comment = struct(user=account("commenter"), body="reply")
    return [
        ("Push", 55, push),
        ("Create", 15, struct(ref="split_part(title, ' ', 1)", ref_type="'tag'", description="NULL")),
        ("IssueComment", 11, struct(action="'edited'", issue=ticket(), comment=comment)),
        ("PullRequest", 11, struct(action="'closed'", pull_request=ticket(head=branch("head"), base=branch("base")))),
        ("Watch", 8, struct(action="'started'")),
    ]


def repository_events(target: Target) -> None:
    """Four hourly gzip files. The payload's fields depend on the event's type."""
    rows = target.scaled(17_000)
    short_texts = {"person": (2, 2), "name": (2, 2), "title": (7, 7), "about": (9, 9)}
    target.create_texts("texts", 4 * rows, **short_texts, report=(1, 60), excerpt=(1, 90), reply=(1, 120))
    payloads = repository_payloads()
    types = [name for name, percent, _ in payloads for _ in range(percent)]
    event = struct(
        id="(45000000000 + n)::VARCHAR",
        type="kind || 'Event'",
        actor=struct(id=random_id("actor"), login="login", **links("'users/' || login", "api picture")),
        repo=struct(id=random_id("repo"), name="project", url=f"'{API}/repos/' || project"),
        payload="CASE kind " + " ".join(f"WHEN '{name}' THEN to_json({body})" for name, _, body in payloads) + " END",
        public="true",
        created_at=f"strftime(TIMESTAMP '2025-05-01' + to_seconds(n * 3600 // {rows}), '%Y-%m-%dT%H:%M:%SZ')",
    )
    # A NULL in a merge patch omits the field.
    organization = f"CASE WHEN chance(0.25, n, 'has org') THEN {struct(id=random_id('org'), login='login')} END"
    target.db.execute(f"""CREATE TABLE events AS SELECT *, any_of({types}, n, 'type') AS kind,
        replace(person, ' ', '-') AS login, login || '/' || replace(name, ' ', '_') AS project FROM texts""")
    line = f"json_merge_patch(to_json({event}), to_json({struct(org=organization)}))"
    for hour in range(4):
        target.write_lines(f"2025-05-01-{hour}.json.gz", f"SELECT {line} FROM events WHERE n // {rows} = {hour}")


def base32_token(prefix: str, length: int, seed: str, salt: str) -> str:
    pieces = [f"to_base(below(1 << 30, {seed}, '{salt} {at}'), 32, 6)" for at in range(0, length, 6)]
    return f"'{prefix}' || lower(left(concat({', '.join(pieces)}), {length}))"


def social_events(target: Target) -> None:
    """Events of about 480 bytes, most of which are random identifiers."""
    target.create_texts("texts", target.scaled(230_000), message=(2, 50), handle=(2, 2))
    people = target.scaled(40_000)
    posts = target.scaled(60_000)
    target.db.execute(f"CREATE MACRO person(number) AS {base32_token('did:plc:', 24, 'number', 'person')}")
    author = f"person(log_uniform({people}, number, 'author'))"
    post = struct(
        cid=base32_token("bafyrei", 52, "number", "post"),
        uri=f"'at://' || {author} || '/app.feed.post/' || {base32_token('3l', 11, 'number', 'key')}",
    )
    target.db.execute(f"CREATE MACRO post(number) AS {post}")
    thread = struct(parent=f"post(below({posts}, n, 'parent'))", root=f"post(below({posts}, n, 'root'))")
    text = struct(langs="['en']", text="message || ' 🚢'", reply=f"CASE WHEN n % 2 = 0 THEN {thread} END")
    details = f"""CASE collection
        WHEN 'app.feed.post' THEN to_json({text})
        WHEN 'app.graph.follow' THEN json_object('subject', person(log_uniform({people}, n, 'followed')))
        ELSE json_object('subject', post(log_uniform({posts}, n, 'subject'))) END"""
    created = "strftime(make_timestamp(time_us - below(1e6, n, 'delay')), '%Y-%m-%dT%H:%M:%S.%gZ')"
    commit = struct(
        rev=base32_token("3l", 11, "n", "rev"),
        operation="'create'",
        collection="collection",
        rkey=base32_token("3l", 11, "n", "rkey"),
        record=f"json_merge_patch(json_object('$type', collection, 'createdAt', {created}), {details})",
        cid=base32_token("bafyrei", 52, "n", "cid"),
    )
    identity = struct(did="did", handle="replace(handle, ' ', '.')", seq="n")
    shares = {"app.feed.like": 48, "app.graph.follow": 30, "app.feed.post": 11, "app.feed.repost": 11}
    collections = [name for name, percent in shares.items() for _ in range(percent)]
    query = f"""SELECT if(chance(0.01, n, 'kind'),
            json_object('did', did, 'time_us', time_us, 'kind', 'identity', 'identity', {identity}),
            json_object('did', did, 'time_us', time_us, 'kind', 'commit', 'commit', {commit}))
        FROM (SELECT *, person(log_uniform({people}, n, 'did')) AS did,
            1750000000000000 + 1000 * n + below(1000, n, 'time') AS time_us,
            any_of({collections}, n, 'collection') AS collection FROM texts)"""
    target.write_lines("events.ndjson", query)


def forum_posts(target: Target) -> None:
    """An element for each post, whose attributes include escaped HTML."""
    target.create_texts("texts", target.scaled(80_000), title=(8, 8), tags=(3, 3), body=(7, 235))
    posts = """SELECT concat(
        '  <row Id="', n + 1, '" ',
        if(n % 3 = 0,
            format('PostTypeId="1" Title="{}" Tags="|{}|"', title, replace(tags, ' ', '|')),
            format('PostTypeId="2" ParentId="{}"', below(n + 1, n, 'parent'))),
        strftime(TIMESTAMP '2016-01-01' + to_milliseconds(n * 600011), ' CreationDate="%Y-%m-%dT%H:%M:%S.%g"'),
        ' Score="', log_uniform(1 + log_uniform(99, n, 'views'), n, 'score') - 2,
        '" Body="&lt;p&gt;',
        regexp_replace(body, '((?:\\w+ ){32})(\\w+ \\w+) ', '\\1&quot;\\2&quot;&lt;/p&gt;&#xA;&lt;p&gt;', 'g'),
        '&lt;/p&gt;&#xA;" OwnerUserId="', below(1e5, n, 'owner'), '" />')
        FROM texts"""
    opening = """VALUES ('<?xml version="1.0" encoding="utf-8"?>'), ('<posts>')"""
    target.write_lines("posts.xml", f"({opening}) UNION ALL {posts} UNION ALL SELECT '</posts>'")
