"""A month of a vendor's daily files, through one pipe with a contract.

Each bad day leaves only correct rows, and a record of its file and the cause.
The webhook hears of each kind of problem.
"""

import functools
import gzip
from decimal import Decimal
from typing import NamedTuple

from stevedore_server import Server, run
from support.mocks.webhook import webhook
from support.pipe_fixture import LocalPipe

HEADER = "id,city,amount\n"
FAILED, REJECTED = "files_failed", "rejected_rows"


class Day(NamedTuple):
    content: str | bytes
    # The ids that load. Each has the amount 9.50 and the city Köln.
    ids: tuple[int, ...] = ()
    alert: str = ""
    cause: str = ""
    name: str = ""


def good(day):
    # The vendor adds a column on the 28th.
    header, extra = (HEADER, "") if day < 28 else ("id,city,amount,discount\n", ",0.15")
    return Day(f"{header}{day},Köln,9.50{extra}\n{100 + day},Köln,9.50{extra}\n", (day, 100 + day))


UNUSUAL_DAYS = {
    2: Day("<html><body>503 Service Unavailable</body></html>\n<p>Try again</p>\n", (), FAILED, "503"),
    3: Day("id;city;amount\n3;Köln;9.50\n", (), FAILED, "another delimiter"),
    4: Day("4,Köln,9.50\n104,Köln,9.50\n", (), FAILED, "(4, Köln, 9.50)"),
    5: Day("file,records\norders.csv,2\n", (), FAILED, "records"),
    6: Day("id,city,total\n6,Köln,9.50\n", (), FAILED, "amount"),
    7: Day("id,amount\n7,9.50\n", (), FAILED, "city"),
    8: Day(good(1).content, (), FAILED, "orders-01.csv"),
    9: Day(gzip.compress(good(9).content.encode())[:-12], (), FAILED, "gzip", "orders-09.csv.gz"),
    10: Day(""),
    11: Day(HEADER),
    13: Day(f"{HEADER}12,Köln,1.00\n", (), FAILED, "changed", "orders-12.csv"),
    15: Day(f"{HEADER}15,Köln,9.50\n115,Köln,N/A\n", (15,), REJECTED, "N/A"),
    16: Day(f"{HEADER}16,Köln,9.50\n116,Köln,-9.50\n", (16,), REJECTED, "positive_amount"),
    18: Day(f"{HEADER}18,Köln,9.50\n,Köln,9.50\n", (18,), REJECTED, "id INT NOT NULL"),
    20: Day(f"{HEADER}120,Köln, Deutz,9.50\n20,Köln,9.50\n", (20,), REJECTED, "found 4"),
    22: Day(f"{HEADER}22,Köln,9.50\n".encode() + "122,Köln,9.50\n".encode("latin-1"), (22,), REJECTED, "UTF-8"),
    24: Day("amount,id,city\n9.50,24,Köln\n", (24,)),
    26: Day('\ufeffID,City,Amount\r\n26,"Köln",9.5\r\n', (26,)),
    28: good(28)._replace(alert="schema_changed", cause="discount"),
}


class Feed(LocalPipe):
    def create_table(self):
        self.sql(f"""CREATE TABLE {self.table} (id INT NOT NULL, city VARCHAR, amount DECIMAL(9, 2),
            CONSTRAINT positive_amount CHECK (amount > 0)) ENABLE_SCHEMA_EVOLUTION = TRUE""")

    def deliver(self, name, content):
        """Returns once the pipe has tried the file. Its retries overlap with the following days."""
        (self.folder / name).write_bytes(content.encode() if isinstance(content, str) else content)
        self.alter(f"REFRESH PREFIX = '{name}'")
        self.wait(lambda: self.files().get(name, {}).get("state") not in ("pending", "loading"))


def test_a_month_of_deliveries(tmp_path, folder):
    month = [UNUSUAL_DAYS.get(number) or good(number) for number in range(1, 31)]
    month = [day._replace(name=day.name or f"orders-{number:02}.csv") for number, day in enumerate(month, 1)]
    with (
        Server(tmp_path / "data", allow_fs=[folder], allow_private_network=True) as server,
        server.connect() as connection,
        webhook(sql := functools.partial(run, connection), "GROUP_INTERVAL = 1 SECOND") as hook,
    ):
        feed = Feed(sql, folder)
        feed.create(
            f"MAX_DELAY = 0 {hook.option}",
            "FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE COMPRESSION = AUTO) ON_ERROR = CONTINUE REJECTS = rejects",
        )
        for day in month:
            feed.deliver(day.name, day.content)
        feed.wait_for_status(state="RUNNING", pending_files=0)
        # The new column makes the pipe try the file again. Its error now lists that column, and is still counted once.
        feed.wait(lambda: "discount" in str(feed.files()["orders-05.csv"]))

        discount = {id: Decimal("0.15") for day in month[27:] for id in day.ids}
        assert sql(f"SELECT * REPLACE (discount::DECIMAL(3, 2) AS discount) FROM {feed.table} ORDER BY id") == [
            {"id": id, "city": "Köln", "amount": Decimal("9.50"), "discount": discount.get(id)}
            for id in sorted(id for day in month for id in day.ids)
        ]
        rejected, failed = ([day.name for day in month if day.alert == kind] for kind in (REJECTED, FAILED))
        in_rejects = [row["file"] for row in sql("SELECT file FROM rejects ORDER BY file")]
        assert [name for name in in_rejects if name not in failed] == rejected
        assert sorted(feed.files()) == failed
        causes = {(FAILED, name): file["reason"] for name, file in feed.files().items()}
        for row in sql("SELECT * FROM system.load_warnings WHERE code IN ('rejected_rows', 'schema_changed')"):
            causes[row["code"], row["file"]] = row["message"]
        bad_days = [day for day in month if day.alert]
        assert set(causes) == {(day.alert, day.name) for day in bad_days}
        for day in bad_days:
            assert day.cause in causes[day.alert, day.name], day.name
            hook.expect("PROBLEM_OPENED", code=day.alert)

        skipped = sql("SELECT file FROM system.load_warnings WHERE code = 'skipped_file'")
        assert len(skipped) == len({row["file"] for row in skipped})
        feed.wait(lambda: f'stevedore_schema_changes_total{{pipe="{feed.name}"}} 1\n' in server.http("/metrics"))
        metrics = server.http("/metrics")
        # No load has read the changed file.
        counts = {"rejected_rows": len(rejected), "skipped_files": len(failed) - 1}
        for name, count in counts.items():
            assert f'stevedore_{name}_total{{pipe="{feed.name}"}} {count}\n' in metrics
        # The copy is reported again after the table has changed.
        duplicates = f'stevedore_load_warnings_total{{pipe="{feed.name}",code="duplicate_content"}} 2\n'
        feed.wait(lambda: duplicates in server.http("/metrics"))

        assert "PROBLEM_RESOLVED" not in [item["messageType"] for item in hook.details() if item["code"] == FAILED]
        for name in failed:
            (feed.folder / name).unlink()
        feed.alter("RETRY")
        hook.expect("PROBLEM_RESOLVED", code=FAILED)
