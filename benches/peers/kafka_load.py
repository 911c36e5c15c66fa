"""A producer and three consumer groups of librdkafka. Each group has a process of its own, and must get every record once."""

import multiprocessing
import random
import struct
import time
from dataclasses import dataclass, field
from multiprocessing.connection import Connection
from typing import Self

from confluent_kafka import Consumer, KafkaError, Message, Producer

GROUPS = ("billing", "search", "archive")
PARTITIONS = 100
RECORD_BYTES = 1024
DEVICES = 10_000
TIMEOUT_S = 300
# A record begins with its number and the time at which it was due.
HEAD = struct.Struct("qd")


@dataclass(frozen=True)
class Load:
    name: str
    has_keys: bool
    # Without a rate, the producer sends FULL_SPEED_RECORDS as fast as it can.
    records_per_s: int | None
    settings: dict[str, str] = field(default_factory=dict)


FULL_SPEED_RECORDS = 200_000


def consume(login: dict[str, str], topic: str, group: str, orders: Connection) -> None:
    """Each order is a number of records. The response has their delays in seconds."""
    # With the default pause of a second after a full queue, the client would limit the rate.
    settings = {"group.id": group, "auto.offset.reset": "earliest", "fetch.queue.backoff.ms": "10"}
    consumer = Consumer(login | settings)
    consumer.subscribe([topic])
    while count := orders.recv():
        delays: dict[int, float] = {}
        while len(delays) < count:
            first = consumer.poll(1)
            messages = [first, *consumer.consume(1000, 0)] if first else []
            now = time.monotonic()
            for message in messages:
                if message.error():
                    raise RuntimeError(f"The group {group} has an error: {message.error()}")
                number, due = HEAD.unpack_from(message.value())
                if number in delays or number >= count:
                    raise RuntimeError(f"The group {group} has received record {number} twice.")
                delays[number] = now - due
        orders.send(list(delays.values()))


class Clients:
    def __init__(self, login: dict[str, str], topic: str) -> None:
        self.login, self.topic = login, topic
        self.producers: dict[str, Producer] = {}
        self.consumers: list[tuple[multiprocessing.Process, Connection]] = []
        self.errors: list[KafkaError] = []
        for group in GROUPS:
            own, other = multiprocessing.Pipe()
            process = multiprocessing.Process(target=consume, args=(login, topic, f"{topic}-{group}", other))
            process.start()
            other.close()
            self.consumers.append((process, own))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for process, _orders in self.consumers:
            process.kill()
            process.join()
        self.producers.clear()

    def run(self, load: Load, seconds: float) -> tuple[int, list[float]]:
        """Returns the number of records, and their sorted delays to all groups."""
        count = int(load.records_per_s * seconds) if load.records_per_s else FULL_SPEED_RECORDS
        for _, orders in self.consumers:
            orders.send(count)
        self.produce(load, count)
        delays: list[float] = []
        for _, orders in self.consumers:
            if not orders.poll(TIMEOUT_S):
                raise TimeoutError(f"A group has not received all records within {TIMEOUT_S} s.")
            delays += orders.recv()
        return count, sorted(delays)

    def note_error(self, error: KafkaError | None, _: Message) -> None:
        self.errors += [error] if error else []

    def produce(self, load: Load, count: int) -> None:
        if load.name not in self.producers:
            reports = {"on_delivery": self.note_error, "delivery.report.only.error": True}
            settings = {"enable.idempotence": True, "queue.buffering.max.kbytes": 32 * 1024}
            self.producers[load.name] = Producer(self.login | settings | load.settings | reports)
        producer, chance = self.producers[load.name], random.Random(1)
        rest, begun = chance.randbytes(RECORD_BYTES - HEAD.size), time.monotonic()
        for number in range(count):
            due = begun + number / load.records_per_s if load.records_per_s else time.monotonic()
            if due > time.monotonic():
                time.sleep(0.001)
            key = f"device-{chance.randrange(DEVICES)}" if load.has_keys else None
            while True:
                try:
                    producer.produce(self.topic, HEAD.pack(number, min(due, time.monotonic())) + rest, key)
                    break
                except BufferError:
                    producer.poll(0.005)
        if producer.flush(TIMEOUT_S) or self.errors:
            raise RuntimeError(f"Not all records were acknowledged: {self.errors[:3]}")
