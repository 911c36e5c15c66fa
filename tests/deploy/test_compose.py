"""Docker Compose reads each file, and the test starts the services that it describes."""

import json
from graphlib import TopologicalSorter
from pathlib import Path

import pytest
from commands import DEPLOY, attempt, first_session, run, succeeds, until
from kafka import KafkaConsumer, KafkaProducer


@pytest.fixture
def up(image, start, tmp_path):
    def volume(mount):
        if not (tmp_path / mount["source"]).exists():
            run("cp -a", image.resolve(mount["target"]), tmp_path / mount["source"])
        return tmp_path / mount["source"]

    def bring_up(file, **env):
        services, started = json.loads(run("docker-compose -f", file, "config --format json", env=env))["services"], {}

        def wait(name, condition):
            if condition == "service_healthy":
                check = services[name].get("healthcheck", {"test": ["CMD", "tidemark", "health"]})["test"][1:]
                until(
                    f"{name} is healthy",
                    lambda: started[name].process.poll() is not None or succeeds(started[name].exec, check),
                )
                assert not started[name].process.poll()
            else:
                assert started[name].process.wait(60) == 0

        for name in TopologicalSorter(
            {name: one.get("depends_on", {}) for name, one in services.items()}
        ).static_order():
            service = services[name]
            assert service["image"] == image.tag and all(
                port["host_ip"] == "127.0.0.1" for port in service.get("ports", [])
            )
            for other, need in service.get("depends_on", {}).items():
                wait(other, need["condition"])
            started[name] = start(
                name,
                service["command"],
                service.get("environment"),
                {one["target"]: volume(one) for one in service["volumes"]},
            )
        for name in services:
            wait(name, "service_healthy")
        return started

    return bring_up


def test_one_broker(up, tmp_path):
    broker = up(DEPLOY / "compose/single.yaml")["broker"]
    first_session(tmp_path, broker.tidemark, broker.network)


def test_three_brokers_survive_the_loss_of_one(up):
    brokers = up(DEPLOY / "compose/cluster.yaml")
    run(brokers["broker-1"].tidemark, "produce orders one")
    assert brokers["broker-1"].stop() == 0
    run("curl -f broker-2:8080/v1/streams/orders/records -d two")
    assert run(brokers["broker-3"].tidemark, "consume orders") == "one\ntwo\n"


def test_the_edge_joins_its_core_and_does_so_again_after_down_and_up(up):
    def session(value, expected):
        sites = up(DEPLOY / "compose/edge-and-core.yaml")
        run("curl -f edge:8080/v1/streams/sensors/records -d", value)
        until(
            "the core has the record",
            lambda: attempt(sites["core"].tidemark, "consume plant-7.sensors").stdout == expected,
        )
        assert [one.stop() for one in sites.values()] == [0, 0, 0]

    session("1", "1\n")
    session("2", "1\n2\n")


def test_the_variables_of_other_kafka_images_work(up, image, tmp_path):
    started = up(Path(__file__).with_name("kafka-style.yaml"), TIDEMARK_IMAGE=image.tag)
    for name in ["broker", "single"]:
        producer = KafkaProducer(bootstrap_servers=f"{name}:9092")
        for partition in range(4):
            producer.send("t", b"x", partition=partition).get(30)
        producer.close()
        consumer = KafkaConsumer(
            "t", bootstrap_servers=f"{name}:9092", group_id="g", auto_offset_reset="earliest", consumer_timeout_ms=60000
        )
        assert {next(consumer).partition for _ in range(4)} == {0, 1, 2, 3}
        consumer.close()
        assert len(list((tmp_path / name).rglob("t-?"))) == 4
    assert "dGlkZW1hcmstY29tcG9zZQ" in run(started["broker"].tidemark, "cluster status")
    run(started["broker"].tidemark, "cluster status --check")
