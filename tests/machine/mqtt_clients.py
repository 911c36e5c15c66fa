"""The MQTT devices, made with paho-mqtt. Each function is one connection from its beginning to its end."""

import secrets
import socket
import time
from collections.abc import Callable
from contextlib import closing

import paho.mqtt.client as paho
from ports import HOST
from stream import ANSWER_SECONDS, Stream


class Connection:
    """This client never reconnects or resends, so each acknowledgement belongs to exactly one message."""

    def __init__(self, port: int, name: str, is_clean: bool = True, will: bytes | None = None) -> None:
        self.messages: list[paho.MQTTMessage] = []
        self.client = paho.Client(paho.CallbackAPIVersion.VERSION2, name, is_clean, reconnect_on_failure=False)
        self.client.on_message = lambda _client, _data, message: self.messages.append(message)
        if will:
            self.client.will_set("wills/visitor", will, qos=1)
        self.client.connect(HOST, port)
        self.wait(self.client.is_connected)

    def poll(self) -> None:
        if error := self.client.loop(0.2):
            raise ConnectionError(paho.error_string(error))

    def wait(self, is_done: Callable[[], object]) -> None:
        deadline = time.monotonic() + ANSWER_SECONDS
        while not is_done():
            if time.monotonic() > deadline:
                raise TimeoutError("The broker has not answered.")
            self.poll()

    def publish(self, topic: str, payload: bytes, qos: int, retain: bool = False) -> None:
        self.wait(self.client.publish(topic, payload, qos, retain).is_published)

    def subscribe(self, topic_filter: str, qos: int) -> None:
        granted: list[object] = []
        self.client.on_subscribe = lambda _client, _data, _id, codes, _properties: granted.extend(codes)
        self.client.subscribe(topic_filter, qos)
        self.wait(lambda: granted)
        if granted != [qos]:
            raise ConnectionError(f"The answer to a subscription to {topic_filter} was {granted[0]}.")

    def vanish(self) -> None:
        """Ends the connection without DISCONNECT, so that the broker publishes the will."""
        if link := self.client.socket():
            link.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self.client.disconnect()


def camera(port: int, stream: Stream) -> None:
    with closing(Connection(port, "camera")) as connection:
        stream.write(lambda picture: connection.publish("camera/door", picture, 1, retain=True), 600)


def sensors(port: int, stream: Stream) -> None:
    with closing(Connection(port, "sensors")) as connection:
        stream.write(lambda value: connection.publish(f"sensors/{stream.last_number % 20}", value, 0), 3000)


def announce(port: int, stream: Stream) -> None:
    """Publishes alarms or commands."""
    with closing(Connection(port, stream.name)) as connection:
        stream.write(lambda message: connection.publish(f"{stream.name}/hall", message, 1), 30)


def visitors(port: int, stream: Stream) -> None:
    """Each message is the will of a new clean session, and every second session leaves without DISCONNECT."""

    def visit(will: bytes) -> None:
        name = secrets.token_hex(10)
        with closing(Connection(port, name, will=will)) as connection:
            connection.subscribe(f"replies/{name}", 1)
            if stream.last_number % 2:
                connection.vanish()

    stream.write(visit, 1)


def watch(port: int, stream: Stream) -> None:
    """Receives the stream's messages for a minute."""
    with closing(Connection(port, f"watcher-of-{stream.name}")) as connection:
        connection.subscribe(f"{stream.name}/#", 0)
        deadline = time.monotonic() + 60
        while time.monotonic() < deadline:
            connection.poll()
            while connection.messages:
                stream.receive(connection.messages.pop().payload)


def fall_asleep(port: int) -> None:
    with closing(Connection(port, "sleeper", is_clean=False)) as connection:
        connection.subscribe("commands/#", 1)


def wake_up(port: int, commands: Stream) -> None:
    """The sleeper does not subscribe again, so only its stored session can bring the commands."""
    with closing(Connection(port, "sleeper", is_clean=False)) as connection:
        deadline = time.monotonic() + 300
        while not commands.received.issuperset(commands.acknowledged) and time.monotonic() < deadline:
            connection.poll()
            while connection.messages:
                commands.receive(connection.messages.pop().payload)


def retained_picture(port: int) -> bytes:
    with closing(Connection(port, "viewer")) as connection:
        connection.subscribe("camera/door", 1)
        connection.wait(lambda: connection.messages)
        return bytes(connection.messages[0].payload)
