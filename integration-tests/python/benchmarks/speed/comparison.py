"""Runs the engines of one load in turn, each run from the same state, and checks that their rows agree."""

import os
import shutil
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from benchmarks.speed import peer_runs
from benchmarks.speed.checksum import checksum_output
from benchmarks.speed.loads import Load
from benchmarks.speed.measurement import Measurement, Workspace, parse_measurement, run_command
from load_benchmark import CACHE, contenders

OURS = "Stevedore"
Results = dict[str, list[Measurement]]


class Engine(Protocol):
    def set_up(self, workspace: Workspace) -> None: ...

    def measure(self, workspace: Workspace, is_checked: bool) -> Measurement: ...


@dataclass
class PeerProcess:
    python: str
    # A function of `peer_runs`, and one of the peers that it returns.
    function: str
    name: str

    def run_step(self, workspace: Workspace, step: str) -> str:
        module = [self.python, "-m", peer_runs.__name__]
        command = [*module, self.function, self.name, str(workspace.source), str(workspace.root), step]
        return run_command(command, directory=workspace.state)

    def set_up(self, workspace: Workspace) -> None:
        self.run_step(workspace, "set-up")

    def measure(self, workspace: Workspace, is_checked: bool) -> Measurement:
        return parse_measurement(self.run_step(workspace, "checked" if is_checked else "unchecked"))


def list_engines(load: Load, source: Path, peers_python: str) -> dict[str, Engine]:
    peers = {name: PeerProcess(peers_python, load.peers.__name__, name) for name in load.peers(source)}
    return {OURS: load.ours, **peers}


class PreparedEngine:
    """An engine after its setup. Tables store absolute paths, so every run uses the same directories."""

    def __init__(self, engine: Engine, workspace: Workspace) -> None:
        self.engine = engine
        self.workspace = workspace
        workspace.state.mkdir(parents=True)
        workspace.landing.mkdir()
        engine.set_up(workspace)
        self.saved_state = workspace.state.rename(workspace.root / "saved-state")
        self.delivered_in_setup = set(workspace.landing.iterdir())

    def run(self, is_checked: bool) -> Measurement:
        self.workspace.output.mkdir()
        shutil.copytree(self.saved_state, self.workspace.state, copy_function=copy_and_sync)
        return self.engine.measure(self.workspace, is_checked)

    def clean_up(self) -> None:
        """Runs before the next engine starts, so that the kernel does not write this one's files meanwhile."""
        shutil.rmtree(self.workspace.output)
        shutil.rmtree(self.workspace.state)
        for file in set(self.workspace.landing.iterdir()) - self.delivered_in_setup:
            file.unlink()


def copy_and_sync(source: str, destination: str) -> None:
    """Otherwise an engine's first sync would also wait for the copy."""
    shutil.copy2(source, destination)
    with open(destination, "rb") as file:
        os.fsync(file.fileno())


def compare(engines: Mapping[str, Engine], source: Path, compared: str | None, runs: int) -> Results:
    """Raises an error if an engine fails or the rows differ. A peer that is clearly not the fastest runs once."""
    with tempfile.TemporaryDirectory(prefix="speed-", dir=CACHE) as root:
        prepared = {name: PreparedEngine(engines[name], Workspace(source, Path(root, name))) for name in engines}
        results: Results = {}
        checksums = {}
        for name, engine in prepared.items():
            results[name] = [engine.run(is_checked=True)]
            if compared:
                checksums[name] = checksum_output(engine.workspace.output, compared)
            engine.clean_up()
        if any(checksum != checksums[OURS] for checksum in checksums.values()):
            raise RuntimeError(f"the rows differ: {checksums}")
        fastest_peers = contenders({name: results[name][0].seconds for name in engines if name != OURS})
        for name in [OURS, *fastest_peers] * (runs - 1):
            results[name].append(prepared[name].run(is_checked=False))
            prepared[name].clean_up()
    return results
