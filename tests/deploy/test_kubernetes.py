"""Helm installs the chart on a real API server with the real controllers of StatefulSets and Jobs."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from threading import Event

import pytest
import yaml
from commands import DEPLOY, attempt, run, running, succeeds, until
from confluent_kafka import Producer
from containers import GATEWAY
from kubelet import DOMAIN, SERVER, TOKEN, Kubelet
from test_chart import CHART, SECURE


@pytest.fixture
def kubelet(tmp_path, network, start, monkeypatch):
    (tmp_path / "tokens").write_text(f"{TOKEN},admin,admin,system:masters\n")
    config = {
        "clusters": [{"name": "test", "cluster": {"server": SERVER, "certificate-authority": "apiserver.crt"}}],
        "users": [{"name": "test", "user": {"token": TOKEN}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }
    (tmp_path / "config").write_text(json.dumps(config))
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "config"))
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    run("openssl genrsa -out accounts.key 2048")
    with ExitStack() as stack, (tmp_path / "control.log").open("w") as log, ThreadPoolExecutor() as pool:
        stack.enter_context(running("etcd --unsafe-no-fsync", stderr=log))
        server = f"""kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address {GATEWAY} --cert-dir .
            --token-auth-file tokens --service-account-issuer test --service-account-key-file accounts.key
            --service-account-signing-key-file accounts.key --service-cluster-ip-range 10.98.0.0/24"""
        stack.enter_context(running(server, stderr=log))
        until(
            "the API server is ready",
            lambda: succeeds(
                f"curl -f --cacert apiserver.crt --oauth2-bearer {TOKEN} {SERVER}/api/v1/namespaces/default"
            ),
        )
        controllers = "--controllers statefulset,job,serviceaccount,garbagecollector"
        stack.enter_context(
            running(
                "kube-controller-manager --kubeconfig config --secure-port 0 --leader-elect=false",
                controllers,
                stderr=log,
            )
        )
        node = Kubelet(tmp_path, network, start)
        node.call("", "PATCH", {"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
        loop = pool.submit(node.run)
        yield node
        node.is_running = False
        loop.result()


def upgrade(release, values):
    return [
        "helm",
        "upgrade",
        "--install",
        release,
        CHART,
        "--reuse-values",
        "--wait=legacy",
        "--wait-for-jobs",
        "--timeout=200s",
        "--set",
        values,
    ]


@contextmanager
def load(settings):
    """Yields the list of the acknowledged values. None may fail."""
    producer, acknowledged, errors, ending = (
        Producer(settings | {"enable.idempotence": True, "log_level": 2}),
        [],
        [],
        Event(),
    )

    def produce():
        for number in range(100_000):
            if ending.wait(0.01):
                break
            producer.produce(
                "orders",
                str(number),
                str(number),
                on_delivery=lambda error, sent: (
                    errors.append(error) if error else acknowledged.append(int(sent.value()))
                ),
            )
            producer.poll(0)
        assert (producer.flush(120), errors) == (0, [])

    with ThreadPoolExecutor() as pool:
        producing = pool.submit(produce)
        try:
            until("records are acknowledged", lambda: acknowledged)
            yield acknowledged
        finally:
            ending.set()
        producing.result()


def brokers(kubelet):
    lines = map(json.loads, run(kubelet.containers["core-0"].tidemark, "cluster status --json").splitlines())
    return {line["broker"]: line["holds"] for line in lines if "holds" in line}


def test_a_secure_core_is_restarted_and_scaled_under_load_and_an_edge_joins_it(kubelet, tmp_path):
    def core(command, **options):
        return run(kubelet.containers["core-0"].tidemark, command, **options)

    for secret in yaml.safe_load_all(run(DEPLOY / "helm/certificates", f"certs core default *.{DOMAIN}")):
        kubelet.call("secrets", "POST", secret)
    # Helm would wait for a load balancer, which nothing here provides.
    outside = f"external.type=LoadBalancer,external.host=core-external-$(NODE_ID).{DOMAIN}"
    run(upgrade("core", f"replicas=3,edges.enabled=true,{SECURE},{outside}"), "--wait=hookOnly")
    until("the brokers are ready", lambda: len(kubelet.ready) == 3)
    core("user add shop", input="a password")
    core("acl allow shop produce orders")
    core("topic create orders --partitions 8")
    login = {
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": "shop",
        "sasl.password": "a password",
    }
    login["ssl.ca.location"] = str(tmp_path / "certs/tls-ca.crt")
    with load(login | {"bootstrap.servers": f"core-external-1.{DOMAIN}:9094"}) as earlier:
        assert "401" in attempt(f"curl -f --cacert certs/tls-ca.crt https://core.{DOMAIN}:8080/v1/streams").stderr

    with load(login | {"bootstrap.servers": f"core.{DOMAIN}:9092"}) as acknowledged:
        run(upgrade("core", "external.type=NodePort,external.host="))
        assert kubelet.stops == [(2, 0)] * 3
        run(upgrade("core", "replicas=4"))
        assert len(kubelet.stops) == 3 and brokers(kubelet)[3] >= 6
        assert "core-drained" in attempt(upgrade("core", "replicas=3")).stderr and len(kubelet.ready) == 4
        core("cluster drain 3")
        run(upgrade("core", "replicas=3"))
        assert list(brokers(kubelet)) == [0, 1, 2]
    assert sorted(map(int, core("consume orders").split())) == sorted(earlier + acknowledged)

    kubelet.call(
        "secrets", "POST", {"metadata": {"name": "join"}, "stringData": {"token": core("edge invite plant-7")}}
    )
    run(upgrade("edge", "replicas=1,join.secret=join"))
    run(f"curl -f edge.{DOMAIN}:8080/v1/streams/sensors/records -d 21.5")
    until(
        "the core has the record",
        lambda: attempt(kubelet.containers["core-1"].tidemark, "consume plant-7.sensors").stdout == "21.5\n",
    )
    until("all is well", lambda: succeeds(kubelet.containers["core-1"].tidemark, "cluster status --check"))


def test_one_broker_grows_into_three_which_then_get_tls(kubelet):
    run(upgrade("core", "replicas=1"))
    run(kubelet.containers["core-0"].tidemark, "produce orders one")
    assert "cluster voters 0,1,2" in run(upgrade("core", "replicas=3"))
    last = kubelet.containers["core-2"].tidemark
    run(last, "cluster voters 0,1,2")
    run(last, "partition move orders --to 0,1,2")
    assert run(last, "consume orders") == "one\n"
    assert "core-drained" in attempt(upgrade("core", "replicas=1")).stderr

    for secret in yaml.safe_load_all(
        run(
            DEPLOY / "helm/certificates",
            "certs core default",
            env={"CLUSTER_ID": run(last, "cluster status").split()[1]},
        )
    ):
        kubelet.call("secrets", "POST", secret)
    for mode in ["accept", "required"]:
        run(upgrade("core", rf"{SECURE},settings.tidemark\.raft\.tls={mode}"))
    assert run(kubelet.containers["core-0"].tidemark, "consume orders") == "one\n"


def test_an_upgrade_stops_no_second_broker_and_survives_a_new_size(kubelet):
    run(upgrade("core", "replicas=3"))
    assert "patch pvc data-core-0 data-core-1 data-core-2" in run(upgrade("core", "storage.size=30Gi"))
    kubelet.pending.add("core-0")
    kubelet.call("pods/core-0", "DELETE")
    until("the pod waits", lambda: any(pod["status"]["phase"] == "Pending" for pod in kubelet.pods.values()))
    assert "core-0 is not ready" in attempt(upgrade("core", "mqtt=true")).stderr
    assert "NO POD WAS RESTARTED" in run(upgrade("core", "mqtt=true,restartByHand=true"))
    assert "core-0 is not ready" in attempt(upgrade("core", "restartByHand=false")).stderr
    kubelet.call("pods/core-0", "DELETE")
    until("the pod has the change", lambda: '"mqtt"' in json.dumps(kubelet.pods))
    kubelet.pending.clear()
    until("the upgrade is accepted", lambda: succeeds(upgrade("core", "restartByHand=false")))
    assert kubelet.stops == [(2, 0)] * 3
