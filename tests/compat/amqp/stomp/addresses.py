"""These scenarios show which receivers a message reaches, and when. They cover names, wildcards, priorities and routing."""

from contextlib import closing

import proton
from proton.reactor import LinkOption
from proton.utils import BlockingConnection
from scene import PATIENCE, scenario

# A server that replaces or drops characters would merge the names of a pair.
PAIRS = {
    "slash": ("jms/Orders", "jms.Orders"),
    "colon": ("a:b", "a.b"),
    "umlaut": ("größe", "grüße"),
    "underscore": ("order_new", "order.new"),
    "cyrillic": ("оплата", "заказы"),
}


class AsTopic(LinkOption):
    def apply(self, link):
        link.target.capabilities.put_object(proton.symbol("topic"))


def queue(name):
    return "/queue/" + name.replace(":", "\\c")


@scenario(*PAIRS)
def name(s, pair):
    first, second = (queue(f"{name}-{s.name}") for name in PAIRS[pair])
    sender = s.connect()
    sender.send(first, "a")
    sender.send(second, "b")
    yield "first", s.connect().subscribe(first).rest(first)
    yield "second", s.connect().subscribe(second).rest(second)


@scenario()
def name_to_amqp(s):
    names = {pair: f"{first}-{s.name}" for pair, (first, _) in PAIRS.items()}
    with closing(BlockingConnection(s.amqp, timeout=PATIENCE)) as connection:
        for pair, name in names.items():
            s.connect().send(queue(name), pair)
            yield "got", connection.create_receiver(name).receive().body


@scenario("any", "one")
def wildcard(s, kind):
    pattern, matches = {"any": ("news.#", 4), "one": ("news.*", 2)}[kind]
    sender = s.connect()
    sender.send(f"{s.topic}.news.a", "old")  # The other topics are created after the subscription.
    subscriber = s.connect().subscribe(f"{s.topic}.{pattern}")
    for topic in "newsletter", "sport.a", "news", "news.a.b", "news.a", "news.b":
        sender.send(f"{s.topic}.{topic}", topic)
    # The list is sorted, because different topics have no common order.
    yield "got", sorted((message.text(), message.headers["destination"]) for message in subscriber.take(matches))
    yield "left", subscriber.rest(f"{s.topic}.news.a")


@scenario()
def priority(s):
    client = s.connect()
    for level in 1, 9, 4:
        client.send(s.queue, f"p{level}", f"priority:{level}")
    yield "got", [message.text() for message in client.subscribe(s.queue).take(3)]


@scenario("proton", "stomp", prefix="routing")
def plain_receivers(s, client):
    """The sender declares a topic, and the two receivers name no kind. Each gets all ten messages, or they share them."""
    with closing(BlockingConnection(s.amqp, timeout=PATIENCE)) as connection:
        sender = connection.create_sender(s.name, options=AsTopic())
        if client == "proton":
            links = [connection.create_receiver(s.name, name=f"{s.name}-{i}", credit=100) for i in range(2)]
            receivers = [lambda link=link: link.receive().body for link in links]
        else:
            subscribers = [s.connect().subscribe(s.name) for _ in range(2)]
            receivers = [lambda subscriber=subscriber: subscriber.next().text() for subscriber in subscribers]
        # Receivers that share the messages also share the marks of the end, so there are enough marks for both.
        for text in [*"0123456789", *["end"] * 40]:
            sender.send(proton.Message(text))
        got = [text for receive in receivers for text in iter(receive, "end")]
    yield "deliveries", len(got)
    yield "distinct", len(set(got))
