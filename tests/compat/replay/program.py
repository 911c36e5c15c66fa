"""Runs the program under test, and writes records with librdkafka."""

import os
import subprocess

from confluent_kafka import Producer

BOOTSTRAP = os.environ["TIDEMARK_BOOTSTRAP"]
STREAMS = f"http://{os.environ['TIDEMARK_HTTP']}/v1/streams"


def tidemark(*arguments, bootstrap=BOOTSTRAP):
    command = [os.environ["TIDEMARK"], *map(str, arguments), "--bootstrap", bootstrap]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def write(topic, records):
    """Writes pairs of a key and a value to a new topic."""
    tidemark("topic", "create", topic)
    producer = Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True})
    for key, value in records:
        producer.produce(topic, key=key, value=value)
    assert producer.flush(60) == 0
