"""The clients of queues, made with Proton for AMQP and with stomp.py. Each function is one connection."""

import logging
import queue
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from typing import Any

import proton
import stomp
from ports import HOST
from proton.utils import BlockingConnection
from stream import ANSWER_SECONDS, Stream

RECEIVE_SECONDS = 10

# Both libraries would log every connection that a reset breaks.
logging.disable()


def send_amqp(port: int, stream: Stream) -> None:
    with closing(BlockingConnection(f"{HOST}:{port}", timeout=ANSWER_SECONDS)) as connection:
        sender = connection.create_sender(stream.name)

        def send(body: bytes) -> None:
            outcome = sender.send(proton.Message(body, durable=True)).remote_state
            if outcome != proton.Delivery.ACCEPTED:
                raise ConnectionError(f"The outcome was {outcome}.")

        stream.write(send, 20)


def receive_amqp(port: int, stream: Stream) -> None:
    with closing(BlockingConnection(f"{HOST}:{port}", timeout=ANSWER_SECONDS)) as connection:
        receiver = connection.create_receiver(stream.name, credit=10)
        deadline = time.monotonic() + RECEIVE_SECONDS
        while time.monotonic() < deadline:
            with suppress(proton.Timeout):
                # The body is a view that is valid only while the message lives.
                message = receiver.receive(timeout=1)
                stream.receive(bytes(message.body))
                receiver.accept()


class Frames:
    """stomp.py calls this listener on a thread of its own."""

    def __init__(self) -> None:
        self.answers: queue.Queue[tuple[str, object]] = queue.Queue()
        self.messages: queue.Queue[Any] = queue.Queue()

    def on_connected(self, _frame: Any) -> None:
        self.answers.put(("CONNECTED", None))

    def on_receipt(self, frame: Any) -> None:
        self.answers.put(("RECEIPT", frame.headers["receipt-id"]))

    def on_error(self, frame: Any) -> None:
        self.answers.put(("ERROR", frame.headers.get("message")))

    def on_disconnected(self) -> None:
        self.answers.put(("the end of the connection", None))

    def on_message(self, frame: Any) -> None:
        self.messages.put(frame)

    def expect(self, command: str, detail: str | None = None) -> None:
        answer = self.answers.get(timeout=ANSWER_SECONDS)
        if answer != (command, detail):
            raise ConnectionError(f"The client has expected {command}, and got {answer}.")


@contextmanager
def stomp_connection(port: int) -> Iterator[tuple[Any, Frames]]:
    connection = stomp.Connection12([(HOST, port)], reconnect_attempts_max=1, auto_decode=False)
    frames = Frames()
    connection.set_listener("frames", frames)
    try:
        connection.connect()
        frames.expect("CONNECTED")
        yield connection, frames
        connection.send_frame("DISCONNECT", {"receipt": "last"})
        frames.expect("RECEIPT", "last")
    finally:
        connection.transport.disconnect_socket()


def send_stomp(port: int, stream: Stream) -> None:
    with stomp_connection(port) as (connection, frames):

        def send(body: bytes) -> None:
            connection.send(f"/queue/{stream.name}", body, receipt=str(stream.last_number))
            frames.expect("RECEIPT", str(stream.last_number))

        stream.write(send, 20)


def receive_stomp(port: int, stream: Stream) -> None:
    with stomp_connection(port) as (connection, frames):
        connection.subscribe(f"/queue/{stream.name}", "only", ack="client-individual")
        deadline = time.monotonic() + RECEIVE_SECONDS
        while time.monotonic() < deadline:
            with suppress(queue.Empty):
                frame = frames.messages.get(timeout=1)
                stream.receive(frame.body)
                connection.ack(frame.headers["ack"])
