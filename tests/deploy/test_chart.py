"""What can be said of the chart without a cluster. test_kubernetes.py installs it."""

import pytest
import yaml
from commands import DEPLOY, TIDEMARK, attempt, run

CHART = DEPLOY / "helm/tidemark"
SECURE = "tls.secret=core-tls,tls.peerSecret=core-peer,auth.enabled=true"


def rendered(arguments):
    return {one["kind"]: one for one in yaml.safe_load_all(run("helm template core", CHART, arguments)) if one}


def test_the_chart_is_valid_and_has_the_version_of_the_program():
    run(
        "helm lint --strict",
        CHART,
        f"--set {SECURE},external.type=NodePort,edges.enabled=true,podMonitor.enabled=true,podMonitor.labels.a=b",
    )
    assert rendered("")["StatefulSet"]["spec"]["template"]["spec"]["containers"][0]["image"] == ":".join(
        run([TIDEMARK], "--version").split()
    )


@pytest.mark.parametrize("values", ["replicas=1", f"{SECURE},external.type=NodePort"])
def test_the_broker_accepts_the_rendered_settings(values, tmp_path):
    run(DEPLOY / "helm/certificates", tmp_path, "core default")
    more = """--set mqtt=true,amqp=true,stomp=true,deviceAmqp=true,deviceMqtt=true,deviceHttp=true,edges.enabled=true --set-json 'settings={"log.retention.ms":604800000}'"""
    text = rendered(f"--set {values} {more}")["ConfigMap"]["data"]["server.properties"]
    for kind in ["tls", "peer"]:
        text = text.replace(f"/run/{kind}/tls", f"{tmp_path}/{kind}").replace(
            f"/run/{kind}/ca", f"{tmp_path}/{kind}-ca"
        )
    (tmp_path / "settings").write_text(text)
    run(
        [TIDEMARK],
        "server --check --config",
        tmp_path / "settings",
        env={"NODE_ID": "0", "EXTERNAL_ADDRESS": "localhost:31090"},
    )


def test_pods_take_a_priority_and_more_volumes_and_listen_on_both_versions_of_ip():
    objects = rendered("--set priorityClassName=high,extraVolumes[0].name=keys,extraVolumeMounts[0].name=keys")
    pod = objects["StatefulSet"]["spec"]["template"]["spec"]
    assert pod["priorityClassName"] == "high"
    assert pod["volumes"][-1] == pod["containers"][0]["volumeMounts"][-1] == {"name": "keys"}
    assert "0.0.0.0" not in objects["ConfigMap"]["data"]["server.properties"]


def test_settings_restart_the_pods_and_scaling_does_not():
    three, five, changed = (
        rendered(f"--set {one}")["StatefulSet"]["spec"]["template"]
        for one in ["replicas=3", "replicas=5", "settings.a=b"]
    )
    assert three == five != changed


@pytest.mark.parametrize(
    ("values", "cause"),
    [
        ("replica=3", "replica"),
        ("replicas=1,voters=3", "voters cannot"),
        ("auth.enabled=true", "needs tls.secret"),
        ("tls.secret=a", "needs both"),
        ("external.type=NodePort", "Anybody"),
        ("service.type=LoadBalancer", "Anybody"),
        (f"{SECURE},external.type=LoadBalancer", "external.host"),
        (f"{SECURE},external.type=NodePort,replicas=11", "at most 10"),
        ("edges.type=LoadBalancer", "edges.advertised"),
    ],
)
def test_wrong_values_are_refused(values, cause):
    assert cause in attempt("helm template core", CHART, "--set", values).stderr
