"""A STOMP client on a raw socket, and the state of one scenario."""

import socket
import uuid
from collections import deque
from typing import NamedTuple

PATIENCE = 25  # A scenario waits this many seconds for something that must happen.
SCENARIOS = {}


def scenario(*variants, prefix="stomp"):
    """Registers a function under its name, once for each variant if there are any."""

    def register(function):
        for arguments in [[variant] for variant in variants] or [[]]:
            SCENARIOS["-".join([prefix, *function.__name__.split("_"), *arguments])] = function, arguments
        return function

    return register


class Frame(NamedTuple):
    command: str
    headers: dict
    body: bytes

    def text(self):
        """Returns the body, with a star if the message is marked as redelivered."""
        return self.body.decode() + "*" * (self.headers.get("redelivered") == "true")

    def pick(self, *names):
        return {name: self.headers.get(name) for name in names}


class Client:
    """Headers are given as lines, and are neither escaped nor unescaped."""

    def __init__(self, address):
        self.socket = socket.create_connection(address, PATIENCE)
        self.input = self.socket.makefile("rb")
        self.messages = deque()
        self.version = None

    def close(self):
        self.input.close()
        self.socket.close()

    def write(self, command, *headers, body=b""):
        self.socket.sendall("\n".join([command, *headers, "", ""]).encode() + body + b"\0")

    def read(self):
        try:
            while (command := self.input.readline()) == b"\n":
                pass
        except ConnectionResetError:
            command = b""
        if not command:
            return Frame("closed", {}, b"")
        headers = {}
        while line := self.input.readline().decode().removesuffix("\n"):
            headers.setdefault(*line.split(":", 1))
        body = self.input.read(int(headers.get("content-length", 0)))
        while (byte := self.input.read(1)) != b"\0":
            assert byte and "content-length" not in headers, "The frame lacks its final NUL."
            body += byte
        return Frame(command.decode().strip(), headers, body)

    def ask(self, command, *headers, body=b""):
        """Asks for a receipt, and returns the next frame that is not a message."""
        self.write(command, "receipt:r", *headers, body=body)
        while (frame := self.read()).command == "MESSAGE":
            self.messages.append(frame)
        return frame

    def do(self, command, *headers, body=b""):
        answer = self.ask(command, *headers, body=body)
        assert answer.command == "RECEIPT", answer

    def send(self, to, texts, *headers):
        for text in texts.split():
            self.do("SEND", f"destination:{to}", *headers, body=text.encode())

    def subscribe(self, to, *headers):
        self.do("SUBSCRIBE", f"destination:{to}", "id:s", *headers)
        return self

    def next(self):
        frame = self.messages.popleft() if self.messages else self.read()
        assert frame.command == "MESSAGE", frame
        return frame

    def take(self, count):
        return [self.next() for _ in range(count)]

    def settle(self, command, message, *headers):
        if self.version == "1.2":
            self.do(command, f"id:{message.headers['ack']}", *headers)
        else:
            subscription = ["subscription:s"] if self.version == "1.1" else []
            self.do(command, f"message-id:{message.headers['message-id']}", *subscription, *headers)

    def rest(self, source):
        """Returns all that this subscriber has yet to get. A last message marks the end."""
        self.send(source, "end")
        return list(iter(lambda: self.next().text(), "end"))

    def leave(self):
        # Under load, Artemis sometimes closes before it has written the receipt.
        assert self.ask("DISCONNECT").command in ("RECEIPT", "closed")
        self.close()


class Scene:
    def __init__(self, name, stomp, amqp):
        host, port = stomp.split(":")
        self.address, self.amqp = (host, int(port)), amqp
        self.name = f"{name.replace('.', '')}-{uuid.uuid4().hex[:8]}"
        self.queue, self.topic = f"/queue/{self.name}", f"/topic/{self.name}-t"
        self.clients = []

    def open(self):
        self.clients.append(Client(self.address))
        return self.clients[-1]

    def connect(self, *headers, version="1.2"):
        client = self.open()
        client.version = version
        client.write("CONNECT", *([] if version == "1.0" else [f"accept-version:{version}", "host:localhost"]), *headers)
        client.connected = client.read()
        assert client.connected.command == "CONNECTED", client.connected
        return client

    def left(self):
        client = self.connect().subscribe(self.queue)
        return client.rest(self.queue)
