"""Rolls three brokers to a new program, back, and forward again, and then raises the feature level.

Meanwhile producers, transactions, HTTP posts, a consumer group and an edge with the old program keep working. Every
acknowledged record must arrive, and no aborted one.
"""

import itertools
import json
import signal
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections import Counter
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Producer

OLD, NEW = sys.argv[1:3]
QUIET = {"log_level": 0}
PORTS = iter(sys.argv[3:])


def eventually(what, ask, seconds=120):
    end = time.monotonic() + seconds
    while not ask():
        assert time.monotonic() < end, f"this did not happen: {what}"
        time.sleep(0.2)


class Broker:
    def __init__(self, home, name):
        self.kafka, self.http, self.raft = (f"127.0.0.1:{next(PORTS)}" for _ in range(3))
        self.data, self.log = home / name, home / f"{name}.log"
        self.arguments, self.process = [], None

    def start(self, program):
        command = [program, "server", "--data", self.data, "--listen", self.kafka, "--http", self.http]
        with self.log.open("a") as log:
            self.process = subprocess.Popen(command + self.arguments, stdout=log, stderr=log)

    def stop(self):
        self.process.terminate()
        assert self.process.wait(60) == 0, self.log.read_text()

    def run(self, line):
        command = [NEW, *line.split(), "--bootstrap", self.kafka]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def is_ready(self):
        assert self.process.poll() is None, self.log.read_text()
        return self.run("topic list").returncode == 0


class Load:
    """Writers and a reader, each in a thread."""

    def __init__(self, core, edge):
        self.core, self.edge = core, edge
        self.settings = QUIET | {"bootstrap.servers": ",".join(broker.kafka for broker in core)}
        self.acknowledged, self.aborted, self.arrived = set(), set(), Counter()
        self.writing = self.reading = True
        self.writers = [self.spawn(work) for work in (self.produce, self.transact, self.post)]
        self.reader = self.spawn(self.consume)

    def spawn(self, work):
        thread = threading.Thread(target=work, daemon=True)
        thread.start()
        return thread

    def numbers(self):
        for number in itertools.takewhile(lambda _: self.writing, itertools.count()):
            yield number
            time.sleep(0.01)

    def produce(self):
        def delivered(error, message):
            if error is None:
                self.acknowledged.add(message.value().decode())

        producer = Producer(self.settings | {"enable.idempotence": True})
        for number in self.numbers():
            producer.produce("orders", f"kafka-{number}", on_delivery=delivered)
            producer.poll(0)
        assert producer.flush(60) == 0

    def transact(self):
        producer = None
        for number in self.numbers():
            values = [f"transaction-{number}-{part}" for part in range(3)]
            try:
                if producer is None:
                    producer = Producer(self.settings | {"transactional.id": "shop"})
                    producer.init_transactions(60)
                producer.begin_transaction()
                for partition, value in enumerate(values):
                    producer.produce("orders", value, partition=partition)
                producer.flush(60)
                if number % 3 == 0:
                    self.aborted.update(values)
                    producer.abort_transaction(60)
                else:
                    producer.commit_transaction(60)
                    self.acknowledged.update(values)
            except KafkaException:
                producer = None

    def post(self):
        for number in self.numbers():
            broker = [*self.core, self.edge][number % 4]
            value = f"{'edge' if broker is self.edge else 'http'}-{number}"
            url = f"http://{broker.http}/v1/streams/orders/records"
            try:
                request = urllib.request.Request(url, value.encode(), {"Content-Type": "text/plain"})
                urllib.request.urlopen(request, timeout=2).close()
                self.acknowledged.add(value)
            except OSError:
                pass

    def consume(self):
        group = {"group.id": "billing", "auto.offset.reset": "earliest", "isolation.level": "read_committed"}
        consumer, seen = Consumer(self.settings | group), set()
        consumer.subscribe(["orders", "edge.orders"])
        while self.reading:
            for message in consumer.consume(500, 0.2):
                place = (message.topic(), message.partition(), message.offset())
                if message.error() is None and place not in seen:
                    seen.add(place)
                    self.arrived[message.value().decode()] += 1
        consumer.close()

    def counts(self):
        return Counter(value.split("-")[0] for value in self.acknowledged.copy())

    def await_progress(self):
        before = self.counts()
        ways = ["kafka", "transaction", "http", "edge"]
        eventually("all writers go on", lambda: all(self.counts()[way] > before[way] + 20 for way in ways))

    def check(self):
        self.writing = False
        for writer in self.writers:
            writer.join()
        eventually("every acknowledged record arrives", lambda: self.acknowledged <= set(self.arrived.copy()))
        self.reading = False
        self.reader.join()
        assert not self.aborted & set(self.arrived), "an aborted record has arrived"
        assert set(self.arrived.values()) == {1}, "a record is stored twice"
        print(f"each acknowledged record arrived once: {dict(self.counts())}; none of {len(self.aborted)} aborted ones")


def is_in_sync(broker):
    lines = [json.loads(line) for line in broker.run("cluster status --all --json").stdout.splitlines()]
    partitions = [line for line in lines if "isr" in line]
    return partitions and all(len(line["isr"]) == len(line["replicas"]) for line in partitions)


def roll(core, load, program, name):
    for place, broker in enumerate(core):
        broker.stop()
        broker.start(program)
        eventually("the broker is ready", broker.is_ready)
        eventually("all replicas are in sync", lambda broker=broker: is_in_sync(broker))
        assert broker.run(f"topic create {name}-{place} --replication-factor 3").returncode == 0
        if place < 2:
            assert broker.run("cluster upgrade").returncode == 1, "the level rose beside an old broker"
        if place < 2 and program == NEW and "format=3" not in (broker.data / "meta.properties").read_text():
            assert "broker 3 has an old release" in broker.run("cluster balance").stderr
        load.await_progress()
        print(f"{name}: broker {place + 1} is done", flush=True)


def freeze(core):
    """The new level needs no restart to handle a frozen broker, and it leaves the repair to the operator's choice."""
    core[1].process.send_signal(signal.SIGSTOP)
    eventually("the check names the cause", lambda: "broker 2 is frozen" in core[0].run("cluster status --check").stdout)
    assert core[0].run("cluster repair").stdout.startswith("the repair is off")
    core[1].process.send_signal(signal.SIGCONT)
    eventually("all replicas are in sync", lambda: is_in_sync(core[0]))


def rehearse(core, edge):
    voters = ",".join(f"{place}@{broker.raft}" for place, broker in enumerate(core, 1))
    for place, broker in enumerate(core, 1):
        broker.arguments = ["--node-id", str(place), "--voters", voters, "--set", "default.replication.factor=3"]
    edge.arguments = ["--mirror-to", ",".join(broker.kafka for broker in core), "--mirror-prefix", "edge."]
    for broker in [*core, edge]:
        broker.start(OLD)
    for broker in (core[0], edge):
        eventually("the broker is ready", broker.is_ready)
        eventually("the topic exists", lambda broker=broker: broker.run("topic create orders -p 3").returncode == 0)
    eventually("the copy exists", lambda: "edge.orders" in core[0].run("topic list").stdout)
    load = Load(core, edge)
    load.await_progress()
    for program, name in [(NEW, "upgrade"), (OLD, "rollback"), (NEW, "second-upgrade")]:
        roll(core, load, program, name)
    before = (core[2].data / "meta.properties").read_text()
    raised = core[0].run("cluster upgrade")
    assert raised.returncode == 0, raised
    load.await_progress()
    freeze(core)
    eventually("the directory has the level", lambda: (core[2].data / "meta.properties").read_text() != before)
    core[2].stop()
    core[2].start(OLD)
    assert core[2].process.wait(60) == 1, "the old program has opened a directory of the new level"
    core[2].start(NEW)
    eventually("the broker is ready", core[2].is_ready)
    load.await_progress()
    load.check()


with tempfile.TemporaryDirectory() as directory:
    brokers = [Broker(Path(directory), name) for name in ("1", "2", "3", "edge")]
    try:
        rehearse(brokers[:3], brokers[3])
    except BaseException:
        for one in brokers:
            print(f"--- {one.log.name}", *one.log.read_text().splitlines()[-30:], sep="\n", file=sys.stderr)
        raise
    finally:
        for one in brokers:
            if one.process:
                one.process.kill()
                one.process.wait()
