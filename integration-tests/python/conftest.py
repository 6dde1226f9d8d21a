import itertools
import os

import pytest

from support.load_fixture import Loads
from support.releases.binaries import LATEST, unpack_binary
from support.suites import Suites
from stevedore_server import Server, run

numbers = itertools.count(1)

# A developer's profile would make a load run `aws`, which may sign in elsewhere.
os.environ.pop("AWS_PROFILE", None)
os.environ.pop("AWS_DEFAULT_PROFILE", None)
os.environ |= {"AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull}


def pytest_addoption(parser):
    parser.addoption("--suite", help="run only the tests that .ci/suites assigns to this suite")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    """With `--dist loadgroup`, keeps a file's tests on one worker, where they share its servers.

    Tests that any worker may run come last, so that the workers finish together.
    """
    if suite := config.getoption("suite"):
        suites = Suites.read()
        items[:] = [item for item in items if suites.owner("python", item.nodeid) == suite]
    items.sort(key=lambda item: bool(item.get_closest_marker("own_server")))
    for item in items:
        if not item.get_closest_marker("own_server"):
            item.add_marker(pytest.mark.xdist_group(item.path.stem))


@pytest.fixture(scope="session")
def folder(tmp_path_factory):
    """The local folder that stages may name."""
    return tmp_path_factory.mktemp("files").resolve()


@pytest.fixture(scope="module")
def server(tmp_path_factory, folder):
    data_dir = tmp_path_factory.mktemp("server") / "data"
    with Server(data_dir, allow_fs=[folder], allow_private_network=True) as server:
        yield server


@pytest.fixture(scope="module")
def released_server(tmp_path_factory, folder):
    """Like `server`, with the binary of the latest release."""
    directory = tmp_path_factory.mktemp("release")
    with Server(directory / "data", allow_fs=[folder], program=str(unpack_binary(LATEST, directory))) as server:
        yield server


@pytest.fixture
def connection(server):
    with server.connect() as connection:
        yield connection


@pytest.fixture
def database(connection):
    """A database of the test's own, which is the current one of `connection`."""
    name = f"test_{next(numbers)}"
    run(connection, f"CREATE DATABASE {name}")
    run(connection, f"USE {name}")
    return name


@pytest.fixture
def files(folder, connection):
    """A folder of the test's own; the stage of the answered name shows it."""
    name = f"files_{next(numbers)}"
    path = folder / name
    path.mkdir()
    run(connection, f"CREATE STAGE {name} URL = 'fs://{path}/'")

    class Files:
        stage = name

        def __truediv__(self, relative):
            target = path / relative
            target.parent.mkdir(parents=True, exist_ok=True)
            return target

    return Files()


@pytest.fixture
def loads(server, connection, database, folder):
    return Loads(server, connection, database, folder / f"loads_{database}")
