"""deploy/compose.yaml, without running it: the program knows what it is given, and addresses lead to a listener."""

from urllib.parse import urlsplit

import pytest
import yaml

from operations.test_chart import ROOT, help_of, unknown_variables

SERVICES = yaml.safe_load((ROOT / "deploy/compose.yaml").read_text())["services"]
# The variables that hold addresses, and the one with which the service at such an address listens.
OWN_ADDRESSES = {
    "STEVEDORE_CLIENT_ADDRESS": "STEVEDORE_LISTEN",
    "STEVEDORE_CLUSTER_ADDRESS": "STEVEDORE_CLUSTER_LISTEN",
    "STEVEDORE_FLIGHT_ADVERTISE": "STEVEDORE_FLIGHT_LISTEN",
}
ADDRESSES = OWN_ADDRESSES | dict.fromkeys(["STEVEDORE_JOIN", "STEVEDORE_COORDINATORS"], "STEVEDORE_CLUSTER_LISTEN")

each_process = pytest.mark.parametrize("name", [name for name in SERVICES if name != "store"])


@each_process
def test_the_program_knows_its_arguments_and_variables(name):
    assert not unknown_variables(SERVICES[name]["environment"], help_of(*SERVICES[name]["command"]))


@each_process
def test_addresses_name_a_service_that_listens_there(name):
    environment = SERVICES[name]["environment"]
    for variable in ADDRESSES.keys() & environment.keys():
        for address in map(urlsplit, environment[variable].split(",")):
            assert SERVICES[address.hostname]["environment"][ADDRESSES[variable]] == f"0.0.0.0:{address.port}"
            assert variable not in OWN_ADDRESSES or address.hostname == name


@each_process
def test_the_data_folder_is_a_volume_of_its_own(name):
    assert SERVICES[name]["volumes"] == [f"{name}:{SERVICES[name]['environment']['STEVEDORE_DATA_DIR']}"]


def test_only_this_machine_reaches_the_ports():
    ports = [port for service in SERVICES.values() for port in service.get("ports", [])]
    assert ports and all(port.startswith("127.0.0.1:") for port in ports)
