"""Tests queues, topics, outcomes and replies with Proton. The argument is HOST:PORT."""

import sys
import uuid

from proton import Delivery, Message, symbol, timestamp, ulong
from proton.reactor import LinkOption
from proton.utils import BlockingConnection


class Kind(LinkOption):
    def __init__(self, capability):
        self.capability = symbol(capability)

    def apply(self, link):
        (link.target if link.is_sender else link.source).capabilities.put_object(self.capability)


def links(kind, receivers=1):
    name = f"proton-{uuid.uuid4()}"
    sender = connection.create_sender(name, options=Kind(kind))
    return sender, *(connection.create_receiver(name, name=f"{name}-{i}", options=Kind(kind)) for i in range(receivers))


def expect(receiver, body, outcome=Delivery.ACCEPTED):
    message = receiver.receive()
    assert message.body == body, f"{message} lacks the body {body!r}."
    receiver.settle(outcome)
    return message


def queue():
    sender, receiver = links("queue")
    properties = {"id": uuid.uuid4(), "at": timestamp(1), "count": ulong(2), "symbol": symbol("s")}
    for body in "text", b"\0\xff", 7, None, [1, "a"], {"nested": {"list": [1.5, None]}}, "x" * 200_000:
        sender.send(Message(body, properties=properties, durable=True))
        got = expect(receiver, body).properties
        assert repr(got) == repr(properties), got


def topic():
    sender, *receivers = links("topic", 2)
    sender.send(Message("news"))
    for receiver in receivers:
        expect(receiver, "news")


def outcomes():
    sender, receiver = links("queue")
    sender.send(Message("a"))
    for outcome in Delivery.RELEASED, Delivery.REJECTED:
        assert expect(receiver, "a", outcome).delivery_count == 0
    sender.send(Message("b"))
    expect(receiver, "b")


def reply():
    sender, receiver = links("queue")
    replies = connection.create_receiver(None, dynamic=True)
    sender.send(Message("request", reply_to=replies.remote_source.address))
    connection.create_sender(None).send(Message("reply", address=expect(receiver, "request").reply_to))
    expect(replies, "reply")


for test in queue, topic, outcomes, reply:
    connection = BlockingConnection(sys.argv[1], timeout=25)
    test()
    connection.close()
