"""Produces and consumes with kafka-bridge-client, and checks the result with kafka-python.

Usage: rest_clients.py DIALECT BRIDGE_URL KAFKA_ADDRESS
"""

import asyncio
import base64
import sys
import types

from kafka import KafkaConsumer, KafkaProducer, TopicPartition

dialect, url, kafka = sys.argv[1:]
topic = group = dialect


async def main():
    # The client has an unused import of a CPython test module, which some distributions leave out.
    sys.modules["xxlimited"] = types.SimpleNamespace(Str=str)
    from kafka_bridge_client import KafkaBridgeConsumer, KafkaBridgeProducer

    producer = KafkaBridgeProducer(url, timeout=60)
    producer.send(topic, {"key": "k", "value": {"t": 21}})
    producer.send(topic, {"key": None, "value": b"\x00\xff"}, binary=True)
    native_producer = KafkaProducer(bootstrap_servers=kafka)
    native_producer.send(topic, b"from Kafka").get(60)
    native_producer.close()
    expected = [b'{"t":21}', b"\x00\xff", b"from Kafka"]

    consumer = KafkaBridgeConsumer(
        topic,
        bootstrap_server=url,
        group_id=group,
        auto_offset_reset="earliest",
        enable_auto_commit=False,
        consumer_name="one",
        client_timeout_seconds=60,
        proxy=dialect,
    )
    records = []
    async with consumer:
        while len(records) < len(expected):
            records += await consumer.poll_records(max_bytes=200)
        await consumer.commit()
    assert [base64.b64decode(record["value"]) for record in records] == expected, records

    native_consumer = KafkaConsumer(bootstrap_servers=kafka, group_id=group, enable_auto_commit=False)
    partition = TopicPartition(topic, 0)
    # The client commits the offset of the last record. Only Confluent's dialect adds one to it.
    assert native_consumer.committed(partition) == {"strimzi": 2, "confluent": 3}[dialect]
    native_consumer.assign([partition])
    native_consumer.seek(partition, 0)
    assert [next(native_consumer).value for _ in expected] == expected
    native_consumer.close()


asyncio.run(main())
