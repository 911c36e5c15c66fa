"""These scenarios cover acknowledgements, subscriptions, transactions and times."""

import time

from frames import VERSIONS
from scene import scenario


def holding(s, mode, version="1.2"):
    client = s.connect(version=version)
    client.send(s.queue, "a b c")
    return client, client.subscribe(s.queue, f"ack:{mode}").take(3)


def left_by(s, client):
    client.leave()
    time.sleep(1.5)  # A server may give messages back after it has sent the receipt.
    return [text.rstrip("*") for text in s.left()]


@scenario()
def ack_auto(s):
    yield "left", left_by(s, holding(s, "auto")[0])


@scenario(*VERSIONS)
def ack_client(s, version, mode="client"):
    client, messages = holding(s, mode, version)
    client.settle("ACK", messages[1])
    yield "left", left_by(s, client)


@scenario("1.1", "1.2")
def ack_individual(s, version):
    yield from ack_client(s, version, "client-individual")


@scenario("1.1", "1.2")
def nack(s, version):
    client, messages = holding(s, "client-individual", version)
    for command, message in zip(("ACK", "NACK", "ACK"), messages, strict=True):
        client.settle(command, message)
    yield "left", left_by(s, client)


@scenario("unsubscribe", "disconnect", "lost")
def redelivery(s, end):
    client, _ = holding(s, "client")
    {"unsubscribe": lambda: client.do("UNSUBSCRIBE", "id:s"), "disconnect": client.leave, "lost": client.close}[end]()
    yield "again", sorted(message.text() for message in s.connect().subscribe(s.queue).take(3))


@scenario()
def order(s):
    client = s.connect()
    for number in range(1500):
        client.write("SEND", f"destination:{s.queue}", body=b"%d" % number)
    yield "kept", client.subscribe(s.queue).rest(s.queue) == [str(number) for number in range(1500)]


@scenario()
def topic(s):
    s.connect().send(s.topic, "before")
    subscribers = [s.connect().subscribe(s.topic) for _ in range(2)]
    s.connect().send(s.topic, "a b")
    for subscriber in subscribers:
        yield "got", [(message.text(), message.headers["destination"]) for message in subscriber.take(2)]


@scenario("queue", "topic")
def selector(s, kind):
    to = getattr(s, kind)
    client = s.connect().subscribe(to, "selector:colour = 'red'")
    for colour in "blue", "red":
        client.send(to, colour, f"colour:{colour}")
    yield "selected", client.next().text()
    yield "left", s.connect().subscribe(to).rest(to)


@scenario()
def selector_number(s):
    client = s.connect().subscribe(s.topic, "selector:n IS NULL OR n > 30")
    client.send(s.topic, "a", "n:31")
    yield "selected", client.rest(s.topic)


@scenario("commit", "abort", "disconnect")
def tx_send(s, end):
    client, subscriber = s.connect(), s.connect().subscribe(s.queue)
    client.do("BEGIN", "transaction:t")
    client.send(s.queue, "a b", "transaction:t")
    yield "before", subscriber.rest(s.queue)
    if end == "disconnect":
        client.leave()
    else:
        client.do(end.upper(), "transaction:t")
    time.sleep(1)
    yield "after", subscriber.rest(s.queue)


@scenario("commit", "abort")
def tx_ack(s, end):
    client, messages = holding(s, "client-individual")
    client.do("BEGIN", "transaction:t")
    client.settle("ACK", messages[0], "transaction:t")
    client.do(end.upper(), "transaction:t")
    yield "left", left_by(s, client)


@scenario("disconnect", "unsubscribe", "delete")
def durable(s, end):
    client_id, name = f"client-id:{s.name}", "durable-subscription-name:d"
    client = s.connect(client_id).subscribe(s.topic, name)
    if end != "disconnect":
        client.do("UNSUBSCRIBE", "id:s", *([name] if end == "delete" else []))
    client.leave()
    time.sleep(1.5)
    s.connect().send(s.topic, "away")
    yield "got", s.connect(client_id).subscribe(s.topic, name).rest(s.topic)


@scenario()
def expires(s):
    client, now = s.connect(), int(time.time() * 1000)
    for text, end in ("short", now + 200), ("long", now + 600_000), ("never", 0):
        client.send(s.queue, text, f"expires:{end}")
    time.sleep(0.6)
    yield "left", s.left()


@scenario("delay", "time")
def scheduled(s, kind):
    client, start = s.connect().subscribe(s.queue), time.time()
    base = int(start * 1000) if kind == "time" else 0
    for text, delay in ("distant", 3_600_000), ("soon", 2000):
        client.send(s.queue, text, f"AMQ_SCHEDULED_{kind.upper()}:{base + delay}")
    yield "got", client.next().text()
    yield "early", time.time() - start < 1.95
