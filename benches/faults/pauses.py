#!/usr/bin/env python3
"""Prints the longest pause of each protocol while one of three brokers has a fault, beside that with Apache Kafka.

    pip install confluent-kafka paho-mqtt python-qpid-proton stomp.py
    python3 benches/faults/pauses.py target/release/tidemark [FAULT…]

It needs root, nftables, strace and Java. Each run has a new cluster in namespaces of its own. The victim leads a partition
of every topic and has the edge's link. It is also the controller, unless the fault is its link to the controller.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import faults
import flows
from clusters import EDGE, IDS, KAFKA, Kafka, Tidemark, host, output, until
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from flows import Flow, records

# docs/failures.md recommends these.
JAVA_TUNED = {"request.timeout.ms": "3000", "metadata.max.age.ms": "3000", "socket.connection.setup.timeout.ms": "2000"}
LIBRDKAFKA_TUNED = {
    "enable.idempotence": "true",
    "socket.timeout.ms": "3000",
    "topic.metadata.refresh.interval.ms": "3000",
    "metadata.max.age.ms": "900000",
    "socket.connection.setup.timeout.ms": "2000",
}
Clients = dict[str, Callable[[Flow], None]]


def create(home: int, victim: int, topic: str, partitions: int = 3) -> None:
    replicas = [[(victim + first + place - 1) % 3 + 1 for place in range(3)] for first in range(partitions)]
    admin = AdminClient({"bootstrap.servers": f"{host(home)}:9092", "log_level": "0"})
    admin.create_topics([NewTopic(topic, partitions, replica_assignment=replicas)])[topic].result()


def kafka_clients(home: int) -> Clients:
    return {
        "java": lambda flow: flows.java(flow, home, {}),
        "java-tuned": lambda flow: flows.java(flow, home, JAVA_TUNED),
        "librdkafka": lambda flow: flows.librdkafka(flow, home, {}),
        "librdkafka-tuned": lambda flow: flows.librdkafka(flow, home, LIBRDKAFKA_TUNED),
    }


def other_clients(cluster: Tidemark, home: int, victim: int) -> Clients:
    cluster.link_edge_to(victim)
    create(home, victim, "to.site.down")
    until("the edge has its copy", lambda: "down" in cluster.ask(EDGE, "topic", "list"))
    return {
        "http": lambda flow: flows.http(flow, records(home, "http"), records(home, "http")),
        "mqtt": lambda flow: flows.mqtt(flow, home),
        "amqp": lambda flow: flows.amqp(flow, home),
        "stomp": lambda flow: flows.stomp_queue(flow, home),
        "edge": lambda flow: flows.http(flow, records(home, "to.site.down"), records(EDGE, "down")),
    }


def measure(program: str, fault: str, folder: Path, seconds: int) -> dict[str, str]:
    output("ip", "link", "set", "lo", "up")
    if fault == "frozen-files":
        faults.mount_disks(folder)
    cluster = Kafka(folder) if program == KAFKA else Tidemark(folder, program)
    controller = cluster.controller()
    home, other = (broker for broker in IDS if broker != controller)
    victim = other if fault == "controller-link" else controller
    clients = kafka_clients(home) | (other_clients(cluster, home, victim) if isinstance(cluster, Tidemark) else {})
    running = [Flow(name) for name in clients]
    for flow in running:
        create(home, victim, flow.topic, 1 if flow.topic == "mqtt" else 3)
    for flow in running:
        flow.start(partial(clients[flow.topic], flow))
    until("all messages arrive", lambda: all(flow.arrived > 100 and flow.oldest() < 0.5 for flow in running))
    for flow in running:
        flow.longest = 0
    with ExitStack() as undo:
        faults.cause(fault, cluster, victim, home, undo)
        time.sleep(seconds)
        return {flow.topic: flow.result() for flow in running}


def measure_apart(program: str, fault: str, seconds: int) -> dict[str, str]:
    """The end of the namespaces ends all processes, rules and mounts of a run."""
    with tempfile.TemporaryDirectory() as folder:
        unshare = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]
        command = [
            *unshare,
            sys.executable,
            "-B",
            __file__,
            program,
            fault,
            f"--seconds={seconds}",
            f"--inside={folder}",
        ]
        return dict(json.loads(subprocess.check_output(command)))


def compare(client: str, own: str, kafka: str | None) -> str:
    """Returns the ratio to Kafka's pause, or else to the goal."""
    other = kafka or ("30" if client == "edge" else "5")
    text = f"{'Kafka' if kafka else 'goal':5} {other:>6} s"
    if not own[0].isdigit() or other == "failed":
        return text
    return (
        f"{text}   ratio {'<' * other.startswith('>')}{float(own) / max(float(other.lstrip('>')), flows.INTERVAL):.2f}"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("program")
    parser.add_argument("faults", nargs="*", default=faults.NAMES, help=", ".join(faults.NAMES))
    parser.add_argument("--seconds", type=int, default=70, help="how long each fault lasts")
    parser.add_argument("--without-kafka", action="store_true")
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if unknown := set(options.faults) - set(faults.NAMES):
        parser.error(f"these faults are unknown: {', '.join(unknown)}")
    if options.inside:
        print(json.dumps(measure(options.program, options.faults[0], options.inside, options.seconds)), flush=True)
        # The clients would wait for the victim.
        os._exit(0)
    output("bash", KAFKA, "install")
    for fault in options.faults:
        own = measure_apart(options.program, fault, options.seconds)
        kafka = {} if options.without_kafka else measure_apart(KAFKA, fault, options.seconds)
        for client, pause in own.items():
            print(f"{fault:16}{client:18}{pause:>6} s   {compare(client, pause, kafka.get(client))}", flush=True)


if __name__ == "__main__":
    main()
