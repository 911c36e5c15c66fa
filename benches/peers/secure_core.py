#!/usr/bin/env python3
"""Measures a core as users run it, beside Apache Kafka with the same clients.

    pip install confluent-kafka
    python3 benches/peers/secure_core.py target/dist/tidemark

Three brokers use TLS between them and to their clients, logins and ACLs. One producer writes records of 1 KiB into 100
partitions with three replicas, and three consumer groups read them. The brokers listen on 127.0.0.11 to 127.0.0.13, and
write up to 20 GB into the folder for temporary files.
"""

import argparse
import os
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path

from confluent_kafka import KafkaException, admin
from kafka_load import GROUPS, PARTITIONS, RECORD_BYTES, Clients, Load
from processes import Processes, cell, until
from secure_clusters import (
    HOSTS,
    PASSWORD,
    USER,
    create_certificates,
    login,
    start_kafka,
    start_tidemark,
)

LOADS = [
    Load("5,000 records/s without keys", has_keys=False, records_per_s=5000),
    Load("1,000 records/s with keys", has_keys=True, records_per_s=1000),
    Load("5,000 records/s with keys, linger.ms=100", has_keys=True, records_per_s=5000, settings={"linger.ms": "100"}),
    Load("full speed without keys, linger.ms=100", has_keys=False, records_per_s=None, settings={"linger.ms": "100"}),
]
COLUMNS = {"MB/s": 1, "CPU s/GB": 1, "p50 ms": 0, "p99 ms": 0, "peak MB of a broker": 0}
TIDEMARK = "Tidemark, synced"

# The values of all rounds, by the load, the server and the column.
type Results = dict[tuple[str, str], dict[str, list[float]]]


def prepare(manager: dict[str, str], topic: str, settings: dict[str, str]) -> None:
    """Creates the topic and the user, who gets only the permissions that the clients need."""
    client = admin.AdminClient(manager | {"log_level": 0})

    def has_all_brokers() -> bool:
        try:
            return len(client.list_topics(timeout=2).brokers) == len(HOSTS)
        except KafkaException:
            return False

    def allow(kind: admin.ResourceType, name: str, operation: admin.AclOperation) -> admin.AclBinding:
        literal, allowed = admin.ResourcePatternType.LITERAL, admin.AclPermissionType.ALLOW
        return admin.AclBinding(kind, name, literal, f"User:{USER}", "*", operation, allowed)

    until("all brokers serve", has_all_brokers)
    credential = admin.ScramCredentialInfo(admin.ScramMechanism.SCRAM_SHA_512, 4096)
    user = admin.UserScramCredentialUpsertion(USER, credential, PASSWORD.encode(), os.urandom(16))
    acls = [allow(admin.ResourceType.TOPIC, topic, way) for way in (admin.AclOperation.READ, admin.AclOperation.WRITE)]
    acls += [allow(admin.ResourceType.GROUP, f"{topic}-{group}", admin.AclOperation.READ) for group in GROUPS]
    new = admin.NewTopic(topic, PARTITIONS, len(HOSTS), config={"min.insync.replicas": "2"} | settings)
    for changes in (client.alter_user_scram_credentials([user]), client.create_acls(acls), client.create_topics([new])):
        for change in changes.values():
            change.result()
    # Kafka's brokers apply the changes after the controller has confirmed them.
    time.sleep(3)


def measure(
    server: str, processes: Processes, clients: Clients, warm_up_s: float, options: argparse.Namespace
) -> Results:
    loads = [load for load in LOADS if options.only in load.name]
    warm_at = time.monotonic() + warm_up_s
    print(f"{server}: the brokers warm up for at least {warm_up_s:.0f} s.", file=sys.stderr)
    while True:
        for load in loads:
            clients.run(load, min(options.seconds, max(warm_up_s, 3)))
        if time.monotonic() >= warm_at:
            break
    results: Results = defaultdict(lambda: defaultdict(list))
    for number in range(options.rounds):
        print(f"{server}: round {number + 1} of {options.rounds} begins.", file=sys.stderr)
        for load in loads:
            os.sync()
            begun, before = time.monotonic(), processes.cpu_s()
            count, delays = clients.run(load, options.seconds)
            seconds, cpu_s, gb = time.monotonic() - begun, processes.cpu_s() - before, count * RECORD_BYTES / 1e9
            p50, p99 = (delays[int(len(delays) * share)] * 1000 for share in (0.5, 0.99))
            values = gb * 1000 / seconds, cpu_s / gb, p50, p99, max(map(processes.peak_mb, processes.running))
            for column, value in zip(COLUMNS, values, strict=True):
                results[load.name, server][column].append(value)
    return results


def print_table(results: Results) -> None:
    print(f"| load | server | {' | '.join(COLUMNS)} | CPU × Tidemark |\n|{' --- |' * (len(COLUMNS) + 3)}")
    for load in LOADS:
        for (name, server), values in results.items():
            if name == load.name:
                ratio = statistics.median(values["CPU s/GB"]) / statistics.median(results[name, TIDEMARK]["CPU s/GB"])
                cells = " | ".join(cell(values[column], digits) for column, digits in COLUMNS.items())
                print(f"| {name} | {server} | {cells} | {ratio:.2f} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=15, help="the length of a round at a fixed rate")
    parser.add_argument("--warm-up", type=float, default=300, help="the seconds of load before Kafka is measured")
    parser.add_argument("--only", default="", help="measure only the loads whose name contains this")
    parser.add_argument("--no-kafka", action="store_true", help="measure only Tidemark")
    options = parser.parse_args()
    if not any(options.only in load.name for load in LOADS):
        parser.error(f"no load contains {options.only!r}; their names are {[load.name for load in LOADS]}")
    with tempfile.TemporaryDirectory() as home:
        certificates = Path(home) / "certs"
        create_certificates(options.program, certificates)
        with Processes(Path(home) / "tidemark") as brokers:
            prepare(start_tidemark(brokers, certificates, options.program), "readings", {})
            with Clients(login(certificates), "readings") as clients:
                results = measure(TIDEMARK, brokers, clients, 0, options)
        if not options.no_kafka:
            with Processes(Path(home) / "kafka") as brokers:
                manager = start_kafka(brokers, certificates)
                prepare(manager, "readings", {})
                with Clients(login(certificates), "readings") as clients:
                    results |= measure("Apache Kafka, not synced", brokers, clients, options.warm_up, options)
                prepare(manager, "synced", {"flush.messages": "1"})
                with Clients(login(certificates), "synced") as clients:
                    results |= measure("Apache Kafka, synced", brokers, clients, 0, options)
    print_table(results)


if __name__ == "__main__":
    main()
