"""The Kafka clients, made with librdkafka. Each function is one client from its beginning to its end."""

import time
from collections.abc import Iterator
from contextlib import closing

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from ports import HOST
from progress import Failure
from stream import ANSWER_SECONDS, Stream


def settings(port: int) -> dict[str, str | int | bool]:
    # librdkafka would log every connection that a reset breaks.
    return {"bootstrap.servers": f"{HOST}:{port}", "log_level": 0, "reconnect.backoff.max.ms": 1000}


def produce(port: int, stream: Stream) -> None:
    producer = Producer(settings(port) | {"enable.idempotence": True, "message.timeout.ms": ANSWER_SECONDS * 1000})

    def send(value: bytes) -> None:
        outcomes: list[str | None] = []
        producer.produce(stream.name, value, on_delivery=lambda error, _message: outcomes.append(None if error is None else error.str()))
        producer.flush(ANSWER_SECONDS + 5)
        if outcomes != [None]:
            raise ConnectionError(f"The delivery reports were {outcomes}.")

    stream.write(send, 60)


def consume(port: int, stream: Stream) -> None:
    """Joins the group for half a minute, and continues at its committed offset."""
    group = {"group.id": "readers", "auto.offset.reset": "earliest", "session.timeout.ms": 10_000}
    with closing(Consumer(settings(port) | group)) as consumer:
        consumer.subscribe([stream.name])
        deadline = time.monotonic() + 30
        while time.monotonic() < deadline:
            if (message := consumer.poll(0.5)) is not None:
                if message.error():
                    raise KafkaException(message.error())
                stream.receive(message.value() or b"")


def replay(port: int, topic: str) -> Iterator[bytes]:
    """Yields all values of a topic with one partition. Retention may delete the oldest ones meanwhile."""
    replaying = {"group.id": "replay", "enable.auto.commit": False, "enable.partition.eof": True, "auto.offset.reset": "earliest"}
    with closing(Consumer(settings(port) | replaying | {"check.crcs": True})) as consumer:
        partition = TopicPartition(topic, 0, OFFSET_BEGINNING)
        consumer.assign([partition])
        deadline, last_error = time.monotonic() + 300, "none"
        while time.monotonic() < deadline:
            if (message := consumer.poll(0.5)) is None:
                continue
            if (error := message.error()) is None:
                yield message.value() or b""
                # librdkafka reports the end only after an empty fetch, which a busy topic never gives it.
                _, high_watermark = consumer.get_watermark_offsets(partition, cached=True)
                if message.offset() == high_watermark - 1:
                    return
            elif error.code() == KafkaError._PARTITION_EOF:
                return
            else:
                last_error = str(error)
    raise Failure(f"The topic {topic} could not be read to its end. The last error was: {last_error}")
