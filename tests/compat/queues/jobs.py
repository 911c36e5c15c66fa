"""Writes jobs among three offsets that a worker must skip: an aborted record and two transaction markers.

The arguments are an address, a topic and the values of the jobs.
"""

import sys

from confluent_kafka import Producer

address, topic, *jobs = sys.argv[1:]


def write(producer, values):
    for value in values:
        producer.produce(topic, value)
    producer.flush()


settings = {"bootstrap.servers": address, "enable.idempotence": True, "compression.type": "zstd"}
transactional = Producer(settings | {"transactional.id": topic})
transactional.init_transactions()
transactional.begin_transaction()
write(transactional, ["aborted"])
transactional.abort_transaction()
transactional.begin_transaction()
write(transactional, jobs[::2])
transactional.commit_transaction()
write(Producer(settings), jobs[1::2])
