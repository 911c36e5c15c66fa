"""Uses the bridge with requests, cbor2 and the CloudEvents SDK, and checks the records with kafka-python.

Usage: stories.py HTTP KAFKA
"""

import json
import sys
from itertools import islice

import cbor2
import requests
from cloudevents.v1 import kafka as kafka_binding
from cloudevents.v1.conversion import to_binary, to_structured
from cloudevents.v1.http import CloudEvent
from kafka import KafkaConsumer, TopicPartition

BASE, KAFKA = f"http://{sys.argv[1]}/v1", sys.argv[2]


def consume(topic, count, offset=0):
    """Returns the records from `offset` on, which must be exactly `count`."""
    consumer, partition = KafkaConsumer(bootstrap_servers=KAFKA), TopicPartition(topic, 0)
    consumer.assign([partition])
    consumer.seek(partition, offset)
    assert consumer.end_offsets([partition])[partition] == offset + count
    records = list(islice(consumer, count))
    consumer.close()
    return records


def cbor_in_and_out():
    readings = [{"t": 21.5, "raw": b"\xff"}, [1, None], "text"]
    body = b"".join(map(cbor2.dumps, readings))
    requests.post(f"{BASE}/streams/cbor/records:bulk", body, headers={"Content-Type": "application/cbor-seq"})
    assert [cbor2.loads(record.value) for record in consume("cbor", 3)] == readings
    response = requests.get(f"{BASE}/streams/cbor/partitions/0/records", headers={"Accept": "application/cbor"})
    page = cbor2.loads(response.content)
    assert [cbor2.loads(record["value"]) for record in page["records"]] == readings
    assert (page["topic"], page["next_offset"], page["up_to_date"]) == ("cbor", 3, True)


def cloud_events():
    attributes = {"type": "reading", "source": "/roof", "datacontenttype": "application/json"}
    events = [CloudEvent(attributes, {"t": t}) for t in (20, 21)]
    for headers, body in (to_binary(events[0]), to_structured(events[1])):
        statuses = [requests.post(f"{BASE}/streams/ce/records", body, headers=headers).status_code for _ in range(2)]
        assert statuses == [201, 200]
    readers = (kafka_binding.from_binary, kafka_binding.from_structured)
    for sent, read, record in zip(events, readers, consume("ce", 2), strict=True):
        received = read(kafka_binding.KafkaMessage(dict(record.headers), record.key, record.value))
        assert (received["id"], received["source"], received.data) == (sent["id"], "/roof", sent.data)


def upload_without_reading():
    """requests reads nothing while it sends, and both the body and the results exceed the socket buffers."""
    count = 250_000
    body = "".join(f'"{number:0150}"\n' for number in range(count))
    headers = {"Content-Type": "application/x-ndjson", "Producer-Id": "gw7"}
    for status in (201, 200):
        response = requests.post(f"{BASE}/streams/large/records:bulk", body, headers=headers)
        results = [json.loads(line) for line in response.content.splitlines()]
        assert [(result["line"], result["status"]) for result in results] == [(n + 1, status) for n in range(count)]
    assert int(json.loads(consume("large", 1, count - 1)[0].value)) == count - 1


def hand_over_to_a_consumer_group():
    url = f"{BASE}/groups/g/offsets/cbor/0"
    assert requests.put(url, json={"offset": 2}).status_code == 204
    consumer = KafkaConsumer("cbor", bootstrap_servers=KAFKA, group_id="g")
    assert next(consumer).offset == 2
    assert [requests.put(url, json={"offset": 0}).status_code, requests.delete(url).status_code] == [409, 409]
    consumer.commit()
    consumer.close()
    assert requests.get(url).json()["offset"] == 3


cbor_in_and_out()
cloud_events()
upload_without_reading()
hand_over_to_a_consumer_group()
