"""Random deliveries, corrections, reverts, row changes, compactions, kills and a restore, compared with a model."""

import contextlib
import gc
import itertools
import os
import random
import signal
from collections import Counter

import adbc_driver_manager
import pytest

from support.coordinator_cluster import Cluster, fails, in_background, wait_for
from support.delivery_model import Model, Row
from support.delivery_table import COPY, VERIFY, DeliveryTable

SEED = os.environ.get("STEVEDORE_MODEL_SEED", "0")
CASES = int(os.environ.get("STEVEDORE_MODEL_CASES", "1"))
FILES = ["a.csv", "b.csv", "c.csv", "d.csv", "e.csv"]
LAYOUTS = ["PARTITION BY (bucket(2, id))", ""]
# Sequences of pause points that lead to a job's first slice, its removal plan, its rewrite and its commit.
SLICE_POINTS = [["lease"], ["remove-loads", "lease"]]
LEADER_POINTS = [["remove-loads"], ["remove-loads", "lease", "job-step"]]


class History:
    """Applies each step to a table and to the model."""

    def __init__(self, cluster, table, seed):
        self.cluster, self.leader, self.table = cluster, cluster.leader(), table
        self.random, self.model, self.ids = random.Random(seed), Model(), itertools.count(1)
        self.versions = {file: [] for file in FILES}
        self.sql("CREATE STREAM changes ON TABLE {t} APPEND_ONLY = FALSE")
        self.sql("CREATE TABLE consumed (id BIGINT, v BIGINT, sign INT)")

    def sql(self, text):
        print(text)
        return self.table.sql(text)

    def put(self, file, content):
        print(f"-- {file}: {content}")
        self.table.put(file, *content)
        self.model.stage[file] = content

    def new_version(self, file, bad_share):
        ids = itertools.islice(self.ids, self.random.randint(2, 6))
        content = tuple(f"bad{id}" if self.random.random() < bad_share else id for id in ids)
        if any(isinstance(id, int) for id in content):
            self.versions[file].append(content)
        self.put(file, content)

    def deliver(self):
        for file in self.random.sample(FILES, 3):
            if self.versions[file] and self.random.random() < 0.4:
                self.put(file, self.random.choice(self.versions[file][-2:]))
            else:
                self.new_version(file, self.random.choice([0, 0.3, 0.3, 1]))

    def remove_file(self):
        self.deliver()
        file = self.random.choice(sorted(self.model.stage))
        print(f"-- {file}: removed")
        (self.table.folder / file).unlink()
        del self.model.stage[file]

    def copy(self, on_change, force=False, execute=None):
        result = (execute or self.sql)(f"{COPY} ON_CHANGE = {on_change} FORCE = {force}")
        assert sorted(row[:3] for row in result) == self.model.copy(self.table.jobs()[-1]["id"], on_change, force)

    def load(self):
        self.deliver()
        self.copy(self.random.choice(["SKIP", "APPEND", "REPLACE", "REPLACE"]))

    def reload(self):
        self.copy("REPLACE", force=True)

    def abort(self):
        file = self.random.choice(FILES)
        self.put(file, (next(self.ids), "bad"))
        with fails("bad"):
            self.sql(f"COPY INTO {{t}} FROM @{{t}}/{file} ON_CHANGE = REPLACE")
        self.new_version(file, 0)

    def revert(self):
        if not self.model.loads:
            self.load_file()
        chosen = self.random.choices(self.model.loads, k=self.random.randint(1, 2))
        if self.random.random() < 0.5:
            target, loads = f"JOB '{chosen[0].job}'", [load for load in self.model.loads if load.job == chosen[0].job]
        else:
            target = "FILE " + ", ".join(f"'{load.file}'" for load in chosen)
            loads = [load for load in self.model.loads if any(load.file == other.file for other in chosen)]
        forget, keep = self.random.random() < 0.4, self.random.random() < 0.5
        statement = f"REVERT {target} IN {{t}}{' FORGET' * forget}"
        if updated := sum(row.value > 0 for row in self.model.rows_of(loads)):
            with fails(f"cannot revert {updated} row"):
                self.sql(statement)
            statement += f" ON_UPDATED = {'KEEP' if keep else 'DELETE'}"
        assert self.sql(f"{statement} DRY RUN") == self.sql(statement) == self.model.remove(loads, forget, keep)

    def insert(self):
        self.model.rows.append(row := Row(next(self.ids)))
        self.sql(f"INSERT INTO {{t}} VALUES ({row.id}, 0)")

    def delete(self):
        remainder = self.random.randrange(7)
        self.sql(f"DELETE FROM {{t}} WHERE id % 7 = {remainder}")
        self.model.rows = [row for row in self.model.rows if row.id % 7 != remainder]

    def update(self):
        remainder = self.random.randrange(5)
        update = f"UPDATE {{t}} SET v = v + 1 WHERE id % 5 = {remainder}"
        merge = (
            f"MERGE INTO {{t}} USING (SELECT {remainder} AS r) s ON id % 5 = r WHEN MATCHED THEN UPDATE SET v = v + 1"
        )
        self.sql(self.random.choice([update, merge]))
        for row in self.model.rows:
            row.value += row.id % 5 == remainder

    def compact(self):
        self.sql("OPTIMIZE TABLE {t} COMPACT")
        self.sql("OPTIMIZE TABLE {t}_rejects COMPACT")

    def load_file(self):
        """Returns a file that now has rows in the table."""
        self.new_version(file := self.random.choice(FILES), 0)
        self.copy("APPEND")
        return file

    def remove_rows(self, execute):
        file = self.load_file()
        if self.random.random() < 0.5:
            self.new_version(file, 0)
            self.copy("REPLACE", execute=execute)
        else:
            result = execute(f"REVERT FILE '{file}' IN {{t}} ON_UPDATED = DELETE")
            assert result == self.model.remove(self.model.loads_of(file), forget=False)

    @contextlib.contextmanager
    def paused(self, statement, points):
        """Runs a statement from one pause point to the next, and holds it at the last."""
        print(f"-- paused at {points}")
        with contextlib.ExitStack() as current:
            result = None
            for point in points:
                with current.pop_all():
                    wait_for_arrival = current.enter_context(self.leader.pause(point))
                result = result or in_background(self.sql, statement)
                wait_for_arrival()
            yield result

    def kill_coordinator(self):
        def execute(statement):
            statement += f" /* idempotency_key = {next(self.ids)} */"
            with self.paused(statement, self.random.choice(SLICE_POINTS + LEADER_POINTS)) as result:
                self.leader.kill()
            self.leader.start()
            with contextlib.suppress(adbc_driver_manager.Error):
                result()
            self.cluster.wait_until_ready()
            return self.sql(statement)

        self.remove_rows(execute)

    def kill_worker(self):
        def execute(statement):
            with self.paused(statement, self.random.choice(SLICE_POINTS)) as result:
                self.cluster.worker.process.send_signal(signal.SIGSTOP)
            wait_for(lambda: self.table.jobs()[-1]["workers"])
            self.cluster.worker.kill()
            self.cluster.worker.start()
            return result()

        self.remove_rows(execute)

    def restore(self):
        self.table.lose_and_restore(self.cluster)
        self.check()
        self.copy("APPEND")

    def check(self):
        rows = self.table.sql("SELECT id, v, source$row, source$file, source$job FROM {t}")
        assert Counter(rows) == Counter(
            (row.id, row.value, row.number, row.load and row.load.file, row.load and row.load.job)
            for row in self.model.rows
        )
        rejects = self.table.sql('SELECT file, job, "row", raw_record FROM {t}_rejects')
        assert Counter(rejects) == Counter(
            (load.file, load.job, number, f"{id},0")
            for load in self.model.loads
            if not load.is_reverted
            for number, id in load.rejects
        )
        assert self.table.sql(VERIFY) == self.model.verify()

    def check_readers(self):
        """A step of its own, so that the stream returns the net changes of several commits."""
        expected = Counter((row.id, row.value) for row in self.model.rows)
        self.sql("INSERT INTO consumed SELECT id, v, CASE change$action WHEN 'INSERT' THEN 1 ELSE -1 END FROM changes")
        consumed = self.table.sql("SELECT id, v, sum(sign) FROM consumed GROUP BY id, v")
        assert {(id, value): count for id, value, count in consumed if count} == expected
        assert Counter(tuple(row.values()) for row in self.table.iceberg().scan().to_arrow().to_pylist()) == expected

    def steps(self):
        """Common steps run before the backup, between it and the restore, and afterwards. Rare ones run once."""
        common = [self.load, self.revert] * 2 + [self.update, self.compact, self.check_readers]
        rare = [self.reload, self.abort, self.remove_file, self.insert, self.delete]
        rare += [self.kill_coordinator, self.kill_worker]
        self.random.shuffle(rare)
        yield self.load
        for phase, last in enumerate([self.leader.back_up, self.restore, self.check_readers]):
            steps = common + rare[phase::3]
            yield from self.random.sample(steps, len(steps))
            yield last


# ADBC cannot close a cursor whose server was killed.
@pytest.mark.filterwarnings("ignore:.*Cursor.__del__:pytest.PytestUnraisableExceptionWarning")
@pytest.mark.own_server
@pytest.mark.parametrize("case", range(CASES))
def test_the_table_equals_the_model(tmp_path, folder, case):
    print(f"STEVEDORE_MODEL_SEED={SEED}, case {case}")
    with Cluster(tmp_path, 1, folder) as cluster:
        leader = cluster.leader()
        table = DeliveryTable(leader.sql, leader.http_port, folder, LAYOUTS[case % len(LAYOUTS)])
        history = History(cluster, table, f"{SEED}/{case}")
        for step in history.steps():
            print(f"-- {step.__name__}")
            step()
            history.check()
    gc.collect()
