"""These scenarios use stomp.py, and Proton for messages that change their protocol."""

import queue
import time
from contextlib import closing

import proton
import stomp
from frames import VERSIONS
from proton.utils import BlockingConnection
from scene import PATIENCE, scenario


@scenario(*VERSIONS)
def py(s, version):
    messages, listener = queue.Queue(), stomp.ConnectionListener()
    listener.on_message = messages.put
    client = getattr(stomp, "Connection" + version.replace(".", ""))([s.address])
    client.set_listener("messages", listener)
    client.connect(wait=True)
    client.subscribe(s.queue, id="s", ack="client")
    for text, end in ("aborted", client.abort), ("committed é", client.commit):
        transaction = client.begin()
        client.send(s.queue, text, transaction=transaction, own="a:b")
        end(transaction)
    got = messages.get(timeout=PATIENCE)
    yield "got", (got.body, got.headers["own"])
    names = {"1.0": ["message-id"], "1.1": ["message-id", "subscription"], "1.2": ["ack"]}[version]
    client.ack(*(got.headers[name] for name in names))
    ended = stomp.WaitingListener("end")
    client.set_listener("ended", ended)
    client.disconnect(receipt="end")
    ended.wait_on_disconnected()
    time.sleep(1.5)
    yield "left", s.left()


@scenario("text", "bytes")
def to_amqp(s, kind):
    length = ["content-length:1"] if kind == "bytes" else []
    s.connect().send(s.queue, "a", "n:1", "correlation-id:c", "type:t", "priority:7", "persistent:true", "JMSXGroupID:g", *length)
    with closing(BlockingConnection(s.amqp, timeout=PATIENCE)) as connection:
        receiver = connection.create_receiver(s.name)
        got = receiver.receive()
        yield "body", got.body if isinstance(got.body, str) else bytes(got.body)
        yield "n", got.properties["n"]
        for field in "correlation_id", "subject", "priority", "durable", "group_id":
            yield field, getattr(got, field)


@scenario("text", "bytes")
def from_amqp(s, kind):
    client = s.connect().subscribe(s.queue)
    message = proton.Message("é" if kind == "text" else b"\0\xff", inferred=True, durable=True, priority=7,
                             correlation_id="c", subject="t", group_id="g", properties={"n": 1, "flag": True, "own": "a:b"})
    with closing(BlockingConnection(s.amqp, timeout=PATIENCE)) as connection:
        connection.create_sender(s.name).send(message)
    got = client.next()
    yield "body", got.body
    yield "headers", got.pick("n", "flag", "own", "correlation-id", "type", "priority", "persistent", "JMSXGroupID")
