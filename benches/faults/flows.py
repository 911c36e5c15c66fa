"""A writer and a reader for each protocol. Only Kafka's clients retry or reconnect."""

import itertools
import re
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

import paho.mqtt.client
import paho.mqtt.enums
import proton
import proton.utils
import stomp
from clusters import KAFKA, host, output
from confluent_kafka import Consumer, Producer

INTERVAL = 0.1
Send = Callable[[int, str], object]


class Flow:
    """Measures how long each message takes from the writer to the reader."""

    def __init__(self, topic: str) -> None:
        self.topic = topic
        self.waiting: dict[str, float] = {}
        self.arrived = 0
        self.longest = 0.0
        self.has_failed = False

    def start(self, work: Callable[[], object]) -> None:
        def run() -> None:
            try:
                work()
            finally:
                print(f"A client of {self.topic} has ended.", file=sys.stderr)
                self.has_failed = True

        threading.Thread(target=run, daemon=True).start()

    def write(self, send: Send) -> None:
        for number in itertools.count():
            self.waiting[f"~{number}~"] = time.monotonic()
            send(number % 3, f"~{number}~")
            time.sleep(INTERVAL)

    def read(self, texts: Iterable[object]) -> None:
        for text in texts:
            for message in re.findall(r"~\d+~", str(text)):
                if sent := self.waiting.pop(message, None):
                    self.arrived += 1
                    self.longest = max(self.longest, time.monotonic() - sent)

    def oldest(self) -> float:
        return time.monotonic() - min(self.waiting.copy().values(), default=time.monotonic())

    def result(self) -> str:
        if self.has_failed:
            return "failed"
        return f">{self.oldest():.0f}" if self.oldest() > max(self.longest, 1) else f"{self.longest:.1f}"


def librdkafka(flow: Flow, home: int, settings: dict[str, str]) -> None:
    common = {"bootstrap.servers": f"{host(home)}:9092", "log_level": "0"} | settings
    producer = Producer(common)
    consumer = Consumer(common | {"group.id": flow.topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([flow.topic])
    flow.start(lambda: flow.read(message.value() for _ in itertools.count() if (message := consumer.poll(1))))
    flow.write(lambda partition, text: producer.produce(flow.topic, text, partition=partition))


def java(flow: Flow, home: int, settings: dict[str, str]) -> None:
    own = {"bootstrap.servers": f"{host(home)}:9092", "group.id": flow.topic, "auto.offset.reset": "earliest"}
    command = ["java", "-cp", output("bash", KAFKA, "classpath").strip(), str(Path(__file__).with_name("Pipe.java"))]
    arguments = [flow.topic, *(f"{key}={value}" for key, value in (own | settings).items())]
    process = subprocess.Popen(command + arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    flow.start(lambda: flow.read(process.stdout or []))
    flow.write(lambda partition, text: print(partition, text, file=process.stdin, flush=True))


def records(broker: int, topic: str) -> str:
    return f"http://{host(broker)}:8080/v1/streams/{topic}/records"


def http(flow: Flow, source: str, target: str) -> None:
    """Posts to one URL, and follows the event stream of another."""
    events = Request(f"{target}?offset=earliest", headers={"Accept": "text/event-stream"})
    flow.start(lambda: flow.read(urlopen(events)))
    plain = {"Content-Type": "text/plain"}
    flow.write(
        lambda partition, text: urlopen(Request(f"{source}?partition={partition}", text.encode(), plain)).close()
    )


def mqtt(flow: Flow, home: int) -> None:
    version = paho.mqtt.enums.CallbackAPIVersion.VERSION2
    client = paho.mqtt.client.Client(version, "bench", clean_session=False, reconnect_on_failure=False)
    subscribed = threading.Event()
    client.on_message = lambda _client, _data, message: flow.read([message.payload])
    client.on_subscribe = lambda *_: subscribed.set()
    client.connect(host(home))
    client.subscribe("a", qos=1)
    flow.start(client.loop_forever)
    subscribed.wait()
    flow.write(lambda _, text: client.publish("a", text, qos=1))


def amqp(flow: Flow, home: int) -> None:
    def receive() -> None:
        receiver = proton.utils.BlockingConnection(host(home), timeout=600).create_receiver(flow.topic, credit=100)
        while True:
            flow.read([receiver.receive().body])
            receiver.accept()

    flow.start(receive)
    sender = proton.utils.BlockingConnection(host(home), timeout=600).create_sender(flow.topic)
    flow.write(lambda _, text: sender.send(proton.Message(text, durable=True, group_id=text)))


def stomp_queue(flow: Flow, home: int) -> None:
    class Listener:
        def on_message(self, frame: Any) -> None:
            flow.read([frame.body])

    connection = stomp.Connection12([(host(home), 61613)])
    connection.set_listener("", Listener())
    connection.connect(wait=True)
    connection.subscribe(f"/queue/{flow.topic}", "0")
    flow.write(lambda _, text: connection.send(f"/queue/{flow.topic}", text, JMSXGroupID=text))
