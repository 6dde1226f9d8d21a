"""An S3 mock that counts trips: requests that must wait for the answers to earlier ones.

While it counts, it keeps every request at a gate until its clients have nothing left to do, and then answers them all.
Each opening of the gate is one trip, however fast the machine is.
"""

import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from support.mocks.slow_s3 import Handler, SlowS3, slow_s3

POLL_SECONDS = 0.005
IDLE_POLLS = 6
# Timers cause these requests, and no statement waits for them.
BACKGROUND = ("_stevedore", "checkpoints", "version-hint", "?delete", "?uploads&")


@dataclass
class Cost:
    trips: int = 0
    requests: list[str] = field(default_factory=list)
    read_bytes: int = 0

    def assert_within(self, requests: int, trips: int) -> None:
        """Also prints the figures, which pytest's option -rP shows."""
        print(f"{len(self.requests):,} requests, {self.trips} trips, {self.read_bytes / 1e6:.1f} MB read")
        report = "\n".join(self.requests[:80])
        assert 0 < len(self.requests) <= requests, report
        assert self.trips <= trips, report


class GatedStore:
    def __init__(self, store: SlowS3) -> None:
        self.store = store
        self.client_pids: set[int] = set()
        self._cost: Cost | None = None
        self._waiting: list[threading.Event] = []
        self._lock = threading.Lock()
        self._activity = 0
        gate = self

        class GatedHandler(Handler):
            def respond(self, status: int, body: str | memoryview = "", headers: dict[str, str] | None = None) -> None:
                is_content = self.command == "GET" and isinstance(body, memoryview)
                gate.wait_for_turn(f"{self.command} {self.path}", len(body) if is_content else 0)
                super().respond(status, body, headers)

        store.RequestHandlerClass = GatedHandler

    def measure(self, work: Callable[[], object]) -> Cost:
        self._wait_until_idle()
        cost = self._cost = Cost()
        is_done = threading.Event()
        keeper = threading.Thread(target=self._keep_gate, args=(cost, is_done))
        keeper.start()
        try:
            work()
        finally:
            with self._lock:
                self._cost = None
            is_done.set()
            keeper.join()
            self._open_gate()
        return cost

    def wait_for_turn(self, request: str, size: int) -> None:
        turn = threading.Event()
        with self._lock:
            self._activity += 1
            if self._cost is None or request.startswith("DELETE") or any(part in request for part in BACKGROUND):
                return
            self._cost.requests.append(f"{self._cost.trips + 1}: {request}")
            self._cost.read_bytes += size
            self._waiting.append(turn)
        turn.wait()

    def _keep_gate(self, cost: Cost, is_done: threading.Event) -> None:
        while not is_done.wait(POLL_SECONDS):
            if self._waiting:
                self._wait_until_idle()
                cost.trips += 1
                self._open_gate()

    def _open_gate(self) -> None:
        with self._lock:
            waiting, self._waiting = self._waiting, []
        for turn in waiting:
            turn.set()

    def _wait_until_idle(self) -> None:
        idle_polls = 0
        while idle_polls < IDLE_POLLS:
            activity = self._activity
            time.sleep(POLL_SECONDS)
            is_busy = activity != self._activity or self._has_running_thread()
            idle_polls = 0 if is_busy else idle_polls + 1

    def _has_running_thread(self) -> bool:
        """Includes the threads of the mock, which may not have read a request yet."""
        caller = Path(f"/proc/self/task/{threading.get_native_id()}/status")
        for process in ["self", *self.client_pids]:
            for status in Path(f"/proc/{process}/task").glob("*/status"):
                with contextlib.suppress(OSError):
                    text = status.read_text()
                    if status != caller and ("State:\tR" in text or "State:\tD" in text):
                        return True
        return False


@contextlib.contextmanager
def gated_store() -> Iterator[GatedStore]:
    with slow_s3(0, float("inf")) as store:
        yield GatedStore(store)
