"""The Helm chart: what it renders for a table of values is valid, passes the «restricted» pod security standard and
gives the program a configuration that it knows; values that cannot work are refused, with the reason.
"""

import copy
import functools
import os
import re
import subprocess
from pathlib import Path

import helm_python
import kubernetes_validate
import pytest
import yaml

from stevedore_server import binary, free_port

ROOT = Path(__file__).resolve().parents[3]
CHART = ROOT / "deploy/helm/stevedore"
REQUIRED = {
    "warehouse": {"url": "s3://tables/stevedore/"},
    "sealingKey": {"secret": "keys"},
    "tls": {"secret": "certificate"},
    "admin": {"secret": "password"},
}
NO_TLS, NO_ADMINISTRATOR, INSECURE = {"tls": {"secret": ""}}, {"admin": {"secret": ""}}, {"insecure": True}
# Of other projects: their schemas are not Kubernetes'.
FOREIGN_KINDS = {"Certificate", "PrometheusRule", "ScaledObject", "ServiceMonitor"}

VALUES = {
    "only what is required": {},
    "one coordinator": {"coordinators": {"replicas": 1}},
    "five coordinators and three groups": {
        "coordinators": {
            "replicas": 5,
            "storage": {"class": "fast"},
            "config": {"lease_ms": 20000, "allow_fs": ["/a"], "http_sql": True},
        },
        "workers": {
            "default": {"config": {"slots": 4, "max_decompressed_bytes": 1 << 40}},
            "etl": {"replicas": 0},
            "spot": {"autoscaling": {"min": 0, "max": 10, "slots": 2}},
        },
    },
    "open to all": INSECURE | NO_TLS | NO_ADMINISTRATOR | {"coordinators": {"replicas": 1, "restore": "newest"}},
    "no TLS": INSECURE | NO_TLS | {"bootstrap": {"sql": "SELECT 1"}},
    "another administrator": {"admin": {"secret": "password", "user": "ada"}},
    "TLS for whoever wants it": INSECURE | {"tls": {"optional": True}},
    "a backup": {"coordinators": {"replicas": 1, "restore": "2026-12-23T04-10-00.000Z_7.backup"}},
    "everything": {
        "tls": {
            "secret": "certificate",
            "issuer": {"name": "company", "kind": "ClusterIssuer"},
            "hosts": ["db.example.com", "10.0.0.1"],
        },
        "warehouse": {"secret": "s3", "options": {"endpoint_url": "http://store:9000", "region": "eu-1"}},
        "image": {"repository": "images.example.com/stevedore", "tag": "1", "pullSecrets": ["pull"]},
        "bootstrap": {"sql": "CREATE DATABASE IF NOT EXISTS a;\n-- 'quotes': \"both\"\n"},
        "monitoring": {"serviceMonitor": True, "prometheusRule": True, "dashboards": True, "labels": {"release": "p"}},
        "ingress": {
            "host": "stevedore.example.com",
            "className": "nginx",
            "tlsSecret": "tls",
            "annotations": {"a": "b"},
        },
        "networkPolicy": True,
        "serviceAccountAnnotations": {"example.com/role": "loader"},
        "env": {"STEVEDORE_LOG": "debug", "AWS_MAX_ATTEMPTS": 3},
    },
    "pod settings, IPv6 and a key command": {
        "ipv6": True,
        "warehouse": {"url": "gs://tables/", "secret": "google", "options": {"use_machine_identity": False}},
        "image": {"digest": "sha256:" + "0" * 64},
        "sealingKey": {"secret": "", "command": "/tools/kms decrypt"},
        "commonLabels": {"team": "data"},
        "nodeSelector": {"pool": "data"},
        "tolerations": [{"key": "data", "operator": "Exists"}],
        "priorityClassName": "high",
        "podLabels": {"app.kubernetes.io/name": "not the selector", "tier": "a"},
        "podAnnotations": {"note": "b"},
        "coordinators": {
            "replicas": 1,
            "restore": "newest",
            "extraVolumes": [{"name": "tools", "emptyDir": {}}],
            "extraVolumeMounts": [{"name": "tools", "mountPath": "/tools"}],
        },
        "workers": {"spot": {"nodeSelector": {"spot": "true"}, "tolerations": []}},
        "workerDefaults": {"resources": None},
    },
} | {path.name: yaml.safe_load(path.read_text()) for path in sorted(CHART.glob("examples/*.yaml"))}

REFUSED = {
    "no warehouse": ({"warehouse": {"url": ""}}, "Set warehouse.url"),
    "no sealing key": ({"sealingKey": {"secret": ""}}, "Set sealingKey.secret"),
    "no TLS": (NO_TLS, "Set tls.secret=stevedore-tls"),
    "no administrator": (NO_ADMINISTRATOR, "Set admin.secret=stevedore-admin"),
    "neither": (NO_TLS | NO_ADMINISTRATOR, "Or set insecure=true"),
    "optional TLS": ({"tls": {"optional": True}}, "lets in connections without TLS"),
    "insecure as a text": (NO_TLS | {"insecure": "false"}, "want boolean"),
    "insecure in a ConfigMap": ({"coordinators": {"config": {"insecure": True}}}, "insecure"),
    "an even number of coordinators": ({"coordinators": {"replicas": 2}}, "must be one of 1, 3, 5"),
    "a backup for several coordinators": ({"coordinators": {"restore": "newest"}}, "others join afterwards"),
    "a misspelt value": ({"coordinators": {"replica": 3}}, "'replica' not allowed"),
    "a secret in a ConfigMap": ({"warehouse": {"options": {"secret_access_key": "x"}}}, "secret_access_key"),
    "the sealing key in a ConfigMap": ({"coordinators": {"config": {"sealing_key": "x"}}}, "sealing_key"),
    "a group that is no name in Kubernetes": ({"workers": {"Heavy_Loads": {}}}, "Heavy_Loads"),
    "half of an autoscaling": ({"workers": {"etl": {"autoscaling": {"min": 0}}}}, "autoscaling"),
    "an issuer without a Secret": ({"tls": {"secret": "", "issuer": {"name": "company"}}}, "cert-manager's Secret"),
    "optional TLS without a certificate": ({"tls": {"secret": "", "optional": True}}, "tls.secret is not"),
    "a directory that is not mounted": ({"warehouse": {"url": "/data"}}, "nothing is mounted"),
    "two sealing keys": ({"sealingKey": {"command": "kms"}}, "not both"),
    "a misspelt kind": ({"overrides": [{"kind": "Deploymnet"}]}, "creates no Deploymnet, only ConfigMap"),
    "a misspelt name": ({"overrides": [{"kind": "Service", "name": "x"}]}, "named x, only stevedore, stevedore-peers"),
    "a patch of what is not there": (
        {"overrides": [{"kind": "Service", "patch": [{"op": "remove", "path": "/spec/ports/7"}]}]},
        "there is no /spec/ports/7 to remove",
    ),
}


def merged(values, others):
    """`values` with those of `others`, map by map."""
    values = copy.deepcopy(values)
    for key, value in others.items():
        both = isinstance(value, dict) and isinstance(values.get(key), dict)
        values[key] = merged(values[key], value) if both else value
    return values


@pytest.fixture(scope="module")
def chart():
    with helm_python.Chart.load(str(CHART)) as chart:
        yield chart


def rendered(chart, values):
    """The objects by (kind, name)."""
    texts = chart.render(merged(REQUIRED, values), name="stevedore", namespace="loads")
    objects = [
        found
        for name, text in texts.items()
        if name.endswith(".yaml")
        for found in yaml.safe_load_all(text)
        if found is not None
    ]
    by_name = {(found["kind"], found["metadata"]["name"]): found for found in objects}
    assert len(by_name) == len(objects), "two objects have one name"
    return by_name


@pytest.fixture(params=VALUES.values(), ids=VALUES.keys())
def objects(chart, request):
    return rendered(chart, request.param)


def pods(objects):
    return [found["spec"]["template"]["spec"] for found in objects.values() if "template" in found.get("spec", {})]


def containers(pod):
    return pod["containers"] + pod.get("initContainers", [])


def test_the_chart_has_the_version_of_the_program(chart):
    version = re.search(r'^version = "(.+)"$', (ROOT / "Cargo.toml").read_text(), re.MULTILINE).group(1)
    information = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert (information["version"], information["appVersion"]) == (version, version)


def test_the_released_chart_names_the_image_that_the_workflow_pushes(chart, tmp_path):
    job = yaml.safe_load((ROOT / ".github/workflows/release.yml").read_text())["jobs"]["publish"]
    scripts = {step.get("name"): step["run"] for step in job["steps"] if "run" in step}
    assert any('image="$IMAGE:${GITHUB_REF_NAME#v}"' in script for script in scripts.values())
    image = job["env"]["IMAGE"].replace("${{ vars.REGISTRY }}", "registry.example.com:5000/team")
    environment = os.environ | {"IMAGE": image, "RUNNER_TEMP": str(tmp_path)}
    # The tests have Helm only as a library, so the step's `helm package DIRECTORY` prints the directory.
    script = 'helm() { printf %s "$2"; }\n' + scripts["Package the chart"]
    directory = subprocess.check_output(["bash", "-ec", script], cwd=ROOT, env=environment, text=True, timeout=30)
    with helm_python.Chart.load(directory) as copied:
        archive = copied.save(tmp_path)

    values = {"monitoring": {"prometheusRule": True, "dashboards": True}}
    with helm_python.Chart.load(archive) as released:
        objects = rendered(released, values)
    images = {container["image"] for pod in pods(objects) for container in containers(pod)}
    assert images == {f"registry.example.com:5000/team/stevedore:{chart.version}"}
    assert objects == rendered(chart, values | {"image": {"repository": image}})


@pytest.mark.parametrize("image", ["/stevedore", "example.com/Team/stevedore", "example.com/stevedore:1"])
def test_no_chart_is_released_for_an_invalid_image(image, tmp_path):
    command = [ROOT / "deploy/release-chart", image, tmp_path / "chart"]
    refused = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    assert refused.returncode == 1 and f"'{image}' is not a lowercase image name" in refused.stderr
    assert not (tmp_path / "chart").exists()


def test_objects_are_valid(objects):
    for (kind, _), found in objects.items():
        if kind not in FOREIGN_KINDS:
            kubernetes_validate.validate(found, kubernetes_validate.latest_version(), strict=True)


def test_pods_pass_the_restricted_standard(objects):
    for pod in pods(objects):
        assert pod["securityContext"]["runAsNonRoot"] is True
        assert pod["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}
        assert not {"hostNetwork", "hostPID", "hostIPC"} & set(pod)
        assert all({"configMap", "secret", "emptyDir"} & set(volume) for volume in pod.get("volumes", []))
        for container in containers(pod):
            context = container["securityContext"]
            assert context["allowPrivilegeEscalation"] is False
            assert context["readOnlyRootFilesystem"] is True
            assert context["capabilities"] == {"drop": ["ALL"]}


def test_clients_stay_with_one_coordinator_where_http_takes_sql(objects):
    takes_sql = "http_sql = true" in objects["ConfigMap", "stevedore"]["data"]["coordinator.toml"]
    assert objects["Service", "stevedore"]["spec"].get("sessionAffinity") == ("ClientIP" if takes_sql else None)


def test_the_program_knows_its_configuration(objects, tmp_path):
    files = objects["ConfigMap", "stevedore"]["data"]
    assert "coordinator.toml" in files
    for name, text in files.items():
        if not name.endswith(".toml"):
            continue
        path = tmp_path / name
        path.write_text(text)
        role, option = ("coordinator", "listen") if name == "coordinator.toml" else ("worker", "flight-listen")
        # Addresses are read after the file, and this one ends the process.
        command = [binary(), role, "--config", str(path), f"--{option}", "nowhere"]
        environment = {"STEVEDORE_WORKER_ID": "w", "PATH": os.environ["PATH"]}
        answer = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False, env=environment)
        assert f"{option.replace('-', '_')} is 'nowhere'" in answer.stderr, answer.stderr


@functools.cache
def help_of(*arguments):
    answer = subprocess.run([binary(), *arguments, "--help"], capture_output=True, text=True, timeout=30, check=False)
    assert answer.returncode == 0, answer.stderr
    return answer.stdout


def unknown_variables(names, help_text):
    return {name for name in names if name.startswith("STEVEDORE_")} - set(re.findall(r"STEVEDORE_\w+", help_text))


def test_the_program_knows_its_arguments_and_variables(objects):
    for pod in pods(objects):
        for container in containers(pod):
            known = help_of(*(word for word in container["args"] if word.isalpha()))
            for word in container["args"]:
                assert not word.startswith("--") or word.split("=")[0] in known, word
            # Clients run in a coordinator's container too.
            known += help_of("sql") if container["args"][0] == "coordinator" else ""
            # The MinIO example sets this for all containers, and clients ignore it.
            known += " STEVEDORE_CA_BUNDLE" if container["args"][0] in ("member", "sql") else ""
            assert not unknown_variables((variable["name"] for variable in container["env"]), known)


@pytest.mark.parametrize(("values", "reason"), REFUSED.values(), ids=REFUSED.keys())
def test_values_that_cannot_work_are_refused(chart, values, reason):
    with pytest.raises(helm_python.HelmError, match=re.escape(reason)):
        rendered(chart, values)


@pytest.mark.parametrize("insecure", [False, True])
def test_coordinators_are_insecure_only_if_the_values_say_so(chart, insecure):
    objects = rendered(chart, {"insecure": insecure, "coordinators": {"replicas": 1, "restore": "newest"}})
    pod = objects["StatefulSet", "stevedore"]["spec"]["template"]["spec"]
    assert ["--insecure" in container["args"] for container in containers(pod)] == [insecure, insecure]
    assert "insecure" not in objects["ConfigMap", "stevedore"]["data"]["coordinator.toml"]


@pytest.mark.parametrize("user", ["admin", "ada"])
def test_commands_in_a_coordinators_pod_sign_in_as_the_administrator(chart, user):
    pod = rendered(chart, {"admin": {"user": user}})["StatefulSet", "stevedore"]["spec"]["template"]["spec"]
    variables = {found["name"]: found.get("value") for found in pod["containers"][0]["env"]}
    mounts = {found["name"]: found["mountPath"] for found in pod["containers"][0]["volumeMounts"]}
    assert variables["STEVEDORE_USER"] == user
    assert variables["STEVEDORE_PASSWORD_FILE"] == f"{mounts['admin']}/password"
    assert set(mounts) == {"data"} | {volume["name"] for volume in pod["volumes"]}
    assert ("STEVEDORE_ADMIN_PASSWORD_FILE" in variables) == (user == "admin")


def test_scaling_restarts_nobody(chart):
    three, five = (rendered(chart, {"coordinators": {"replicas": replicas}}) for replicas in (3, 5))
    for key in [("StatefulSet", "stevedore"), ("Deployment", "stevedore-workers-default")]:
        assert three[key]["spec"]["template"] == five[key]["spec"]["template"]


def test_members_leave_before_their_pods(chart):
    job = rendered(chart, {})["Job", "stevedore-members"]
    assert job["metadata"]["annotations"]["helm.sh/hook"] == "pre-upgrade,pre-rollback"
    pod = job["spec"]["template"]["spec"]
    assert pod["initContainers"][0]["args"] == ["member", "add", "stevedore-0", "stevedore-1", "stevedore-2"]
    assert pod["containers"][0]["args"] == ["member", "shrink", "--to", "3"]


def test_the_members_hook_succeeds_before_the_first_installation(chart):
    pod = rendered(chart, {})["Job", "stevedore-members"]["spec"]["template"]["spec"]
    assert "serviceAccountName" not in pod and all(volume["secret"]["optional"] for volume in pod["volumes"])
    for container in containers(pod):
        assert all(found["valueFrom"]["secretKeyRef"]["optional"] for found in container["env"] if "valueFrom" in found)
        environment = {found["name"]: found["value"] for found in container["env"] if "value" in found}
        # The first name is too long to be sent to a DNS server. The second exists, so its failure counts.
        for address, code in [(f"{'a' * 64}.invalid:8900", 0), (f"127.0.0.1:{free_port()}", 1)]:
            command, env = [binary(), *container["args"]], environment | {"STEVEDORE_ADDR": f"grpc+tls://{address}"}
            assert subprocess.run(command, env=env, capture_output=True, timeout=60, check=False).returncode == code
    assert ("Job", "stevedore-members") not in rendered(chart, {"coordinators": {"membersHook": False}})


def test_only_coordinators_get_the_coordinators_key(chart):
    objects = rendered(chart, VALUES["everything"])
    issued = {found["spec"]["secretName"]: found["spec"]["uris"] for found in objects.values() if "uris" in str(found)}
    roles = {"certificate": "coordinator", "certificate-workers": "worker"}
    assert issued == {secret: [f"stevedore://stevedore/{role}"] for secret, role in roles.items()}
    for pod in pods(objects):
        secret = next(volume["secret"] for volume in pod["volumes"] if volume["name"] == "tls")
        role = pod["containers"][0]["args"][0]
        assert roles[secret["secretName"]] == role or secret["items"] == [{"key": "ca.crt", "path": "ca.crt"}]
    names = [found["tlsConfig"]["serverName"] for found in objects["ServiceMonitor", "stevedore"]["spec"]["endpoints"]]
    assert all(name in objects["Certificate", name]["spec"]["dnsNames"] for name in names) and len(names) == 2


def test_components_add_to_the_settings_of_all_pods(chart):
    optional = {"overrides": [{"kind": "Ingress", "optional": True}]}
    objects = rendered(chart, VALUES["pod settings, IPv6 and a key command"] | optional)
    for found in objects.values():
        assert found["metadata"]["labels"]["team"] == "data"
        if template := found.get("spec", {}).get("template"):
            labels, pod = template["metadata"]["labels"], template["spec"]
            assert (labels["tier"], labels["app.kubernetes.io/name"]) == ("a", "stevedore")
            assert (pod["priorityClassName"], template["metadata"]["annotations"]["note"]) == ("high", "b")
            is_spot = found["metadata"]["name"].endswith("spot")
            assert pod["nodeSelector"] == {"pool": "data"} | ({"spot": "true"} if is_spot else {})
            assert ("tolerations" in pod) != is_spot
            assert ("/tools" in str(pod)) == (found["kind"] == "StatefulSet")
            assert all(container["image"].endswith("@sha256:" + "0" * 64) for container in containers(pod))
    assert "0.0.0.0" not in str(objects) and "http://[$(POD_IP)]:8903" in str(objects)


def test_a_single_coordinator_lets_its_node_be_drained(chart):
    assert ("PodDisruptionBudget", "stevedore") in rendered(chart, {})
    assert ("PodDisruptionBudget", "stevedore") not in rendered(chart, {"coordinators": {"replicas": 1}})


def test_no_secret_is_made_or_shown(objects):
    assert not [kind for kind, _ in objects if kind == "Secret"]
    environment = objects["StatefulSet", "stevedore"]["spec"]["template"]["spec"]["containers"][0]["env"]
    [key] = (variable for variable in environment if variable["name"].startswith("STEVEDORE_SEALING_KEY"))
    assert key["name"].endswith("_COMMAND") or key["valueFrom"]["secretKeyRef"]["key"] == "sealing-key"


def test_groups_take_from_the_defaults_what_they_do_not_say(chart):
    workers = {"default": None, "etl": {"replicas": 0, "resources": {"limits": {"memory": "8Gi"}}}}
    objects = rendered(chart, {"workers": workers, "workerDefaults": {"stopSeconds": 60}})
    assert ("Deployment", "stevedore-workers-default") not in objects
    spec = objects["Deployment", "stevedore-workers-etl"]["spec"]
    assert spec["replicas"] == 0
    assert spec["template"]["spec"]["terminationGracePeriodSeconds"] == 90
    resources = spec["template"]["spec"]["containers"][0]["resources"]
    requests = {"cpu": "1", "memory": "4Gi", "ephemeral-storage": "10Gi"}
    assert resources == {"limits": {"memory": "8Gi"}, "requests": requests}


def test_alerts_and_dashboards_are_those_of_the_repository(chart):
    objects = rendered(chart, {"monitoring": {"prometheusRule": True, "dashboards": True}})
    folder = ROOT / "deploy/dashboards"
    assert objects["PrometheusRule", "stevedore"]["spec"] == yaml.safe_load((folder / "alerts.yaml").read_text())
    boards = {path.name: path.read_text() for path in folder.glob("*.json")}
    assert boards and objects["ConfigMap", "stevedore-dashboards"]["data"] == boards


def test_clients_use_tls_once_nothing_else_is_taken(chart):
    def addresses(values):
        jobs = rendered(chart, INSECURE | {"tls": values})["Job", "stevedore-members"]["spec"]["template"]["spec"]
        return {found["value"] for found in jobs["containers"][0]["env"] if found["name"] == "STEVEDORE_ADDR"}

    # An upgrade asks the cluster as it was before.
    assert addresses({"secret": "certificate", "optional": True}) == {"grpc://stevedore:8900"}
    assert addresses({"secret": "certificate"}) == {"grpc+tls://stevedore:8900"}


def test_overrides_change_any_object(chart):
    name = "stevedore-workers-default"
    pod = {"nodeSelector": {"spot": "true"}, "enableServiceLinks": None}
    merge = {"spec": {"replicas": 0, "template": {"spec": pod}}}
    patch = [
        {"op": "add", "path": "/spec/template/spec/containers/0/args/-", "value": "--slots=8"},
        {"op": "add", "path": "/spec/template/spec/containers/0/args/0", "value": "--log=debug"},
        {"op": "remove", "path": "/spec/template/spec/volumes/0"},
        {"op": "replace", "path": "/spec/template/metadata/annotations/checksum~1config", "value": "none"},
    ]
    plain = rendered(chart, {})
    changed = rendered(chart, {"overrides": [{"kind": "Deployment", "name": name, "merge": merge, "patch": patch}]})

    expected = copy.deepcopy(plain["Deployment", name])
    expected["spec"]["replicas"] = 0
    template = expected["spec"]["template"]
    template["spec"]["nodeSelector"] = {"spot": "true"}
    del template["spec"]["enableServiceLinks"]
    arguments = template["spec"]["containers"][0]["args"]
    arguments[:] = ["--log=debug", *arguments, "--slots=8"]
    del template["spec"]["volumes"][0]
    template["metadata"]["annotations"]["checksum/config"] = "none"
    assert changed == plain | {("Deployment", name): expected}
