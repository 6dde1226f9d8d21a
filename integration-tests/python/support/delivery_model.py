"""What COPY, REVERT and VERIFY must do with the versions of files. Does no I/O."""

from dataclasses import dataclass, field

# The ids of a file's records. A string is a bad row.
Content = tuple[int | str, ...]


@dataclass(eq=False)
class Load:
    file: str
    content: Content
    job: str = ""
    is_reverted: bool = False

    @property
    def rejects(self) -> list[tuple[int, str]]:
        """Record numbers and ids."""
        return [(number, id) for number, id in enumerate(self.content, 1) if isinstance(id, str)]

    @property
    def loaded(self) -> int:
        return len(self.content) - len(self.rejects)


@dataclass
class Row:
    id: int
    load: Load | None = None
    number: int | None = None
    # The number of updates.
    value: int = 0


@dataclass
class Model:
    stage: dict[str, Content] = field(default_factory=dict)
    # Oldest first, without those that were replaced or forgotten.
    loads: list[Load] = field(default_factory=list)
    rows: list[Row] = field(default_factory=list)

    def loads_of(self, file: str) -> list[Load]:
        return [load for load in self.loads if load.file == file]

    def live_loads(self, file: str) -> list[Load]:
        return [load for load in self.loads_of(file) if load.loaded and not load.is_reverted]

    def rows_of(self, loads: list[Load]) -> list[Row]:
        return [row for row in self.rows if row.load in loads]

    def status(self, file: str) -> str:
        """As in VERIFY, but regardless of the table's rows."""
        live = self.live_loads(file)
        if file not in self.stage:
            return "missing_in_stage" if live else "reverted"
        same = [load for load in self.loads_of(file) if load.content == self.stage[file]]
        if live and live[-1] in same:
            return "ok"
        if any(not load.loaded for load in same):
            return "failed"
        if any(load.is_reverted for load in same):
            return "reverted"
        return "changed" if live else "not_loaded"

    def copy(self, job: str, on_change: str, force: bool) -> list[tuple]:
        """Returns each file that is read, with its numbers of loaded and rejected rows. `force` is for REPLACE."""
        is_read = {"not_loaded": True, "changed": on_change != "SKIP", "ok": force, "failed": force, "reverted": False}
        loads = [Load(file, content, job) for file, content in sorted(self.stage.items()) if is_read[self.status(file)]]
        for load in loads:
            if on_change == "REPLACE":
                earlier = [other for other in self.loads_of(load.file) if not other.is_reverted]
                self.remove([other for other in earlier if load.loaded or not other.loaded], forget=True)
            self.loads.append(load)
            self.rows += [Row(id, load, number) for number, id in enumerate(load.content, 1) if isinstance(id, int)]
        return [(load.file, load.loaded, len(load.rejects)) for load in loads]

    def remove(self, loads: list[Load], forget: bool, keep_updated: bool = False) -> list[tuple]:
        """Returns the result of REVERT."""
        result = []
        for file in sorted({load.file for load in loads}):
            of_file = [load for load in loads if load.file == file]
            rows = self.rows_of(of_file)
            updated = sum(row.value > 0 for row in rows)
            rejects = sum(len(load.rejects) for load in of_file if not load.is_reverted)
            result.append((file, len(rows) - updated * keep_updated, updated, 0, rejects))
        self.rows = [row for row in self.rows if row.load not in loads or (keep_updated and row.value)]
        for load in loads:
            load.is_reverted = True
            if forget:
                self.loads.remove(load)
        return result

    def verify(self) -> list[tuple]:
        result = []
        for file in sorted({*self.stage, *(load.file for load in self.loads if load.loaded)}):
            status, live = self.status(file), self.live_loads(file)
            loaded, in_table = sum(load.loaded for load in live), len(self.rows_of(self.loads_of(file)))
            rejected = len(self.stage[file]) if status == "failed" else sum(len(load.rejects) for load in live)
            if status == "ok" and loaded != in_table:
                status = "rows_differ"
            result.append((file, status, loaded, rejected, in_table))
        return result
