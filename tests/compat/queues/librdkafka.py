"""Runs the worker that `run` describes with librdkafka, through confluent-kafka."""

import sys

from confluent_kafka import AcknowledgeType, ShareConsumer


def outcome(job, attempt):
    word = job.split("-")[0]
    if word == "retry":
        word = "release" if attempt == 1 else "accept"
    return AcknowledgeType[word.upper()]


address, name, mode, deliveries = sys.argv[1:]
remaining = int(deliveries)
with ShareConsumer({"bootstrap.servers": address, "group.id": name, "share.acknowledgement.mode": mode}) as consumer:
    consumer.subscribe([name])
    while remaining > 0:
        # Each poll also sends the acknowledgements for the one before it.
        for record in consumer.poll(1):
            assert record.error() is None, record.error()
            job, attempt = record.value().decode(), record.delivery_count()
            print(job, attempt, flush=True)
            remaining -= 1
            if mode == "explicit":
                consumer.acknowledge(record, outcome(job, attempt))
    errors = consumer.commit_sync()
    assert list(errors.values()) == [None], errors
