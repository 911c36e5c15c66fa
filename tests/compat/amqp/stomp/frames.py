"""These scenarios cover the handshake, the syntax of frames, heart-beats and errors."""

import time

from scene import scenario

VERSIONS = "1.0", "1.1", "1.2"


def echo(s, *headers, body=b"a", version="1.2"):
    client = s.connect(version=version).subscribe(s.queue)
    client.do("SEND", f"destination:{s.queue}", *headers, body=body)
    return client.next()


@scenario()
def negotiation(s):
    for command, offer in ("CONNECT", "1.0,1.1"), ("STOMP", "1.2,1.1,3.0"), ("CONNECT", "3.0"):
        client = s.open()
        client.write(command, f"accept-version:{offer}", "host:localhost")
        answer = client.read()
        yield offer, answer.headers["version"] if answer.command == "CONNECTED" else answer.command


@scenario(*VERSIONS)
def receipts(s, version):
    client, to = s.connect(version=version), f"destination:{s.queue}"
    for frame in ["SUBSCRIBE", to, "id:s"], ["UNSUBSCRIBE", "id:s"], ["SEND", to], ["DISCONNECT"]:
        answer = client.ask(*frame)
        yield frame[0], (answer.command, answer.headers.get("receipt-id"))


@scenario()
def without_id(s):
    client = s.connect(version="1.0")
    client.do("SUBSCRIBE", f"destination:{s.queue}")
    client.send(s.queue, "a")
    yield "got", client.next().text()
    yield "unsubscribe", client.ask("UNSUBSCRIBE", f"destination:{s.queue}").command


@scenario(*VERSIONS)
def headers(s, version):
    sent = ["own:value", "content-type:text/plain", "correlation-id:c", "reply-to:/queue/replies", "type:t", "priority:7", "persistent:true"]
    got = echo(s, *sent, version=version)
    yield "headers", got.pick("destination", "subscription", *(line.split(":")[0] for line in sent))
    yield "has id", "message-id" in got.headers


@scenario(*VERSIONS)
def escaping(s, version):
    value = {"1.0": r"a:b\t", "1.1": r"a\cb\nc\\d", "1.2": r"a\cb\nc\\d\re"}[version]
    yield "headers", echo(s, f"own:{value}", r"a\cb:name", version=version).pick("own", r"a\cb")


@scenario("repeated", "spaces", "empty", "unicode")
def header(s, kind):
    lines = {"repeated": "own:first\nown:second", "spaces": "own: a ", "empty": "own:", "unicode": "own:é水"}
    yield "own", echo(s, lines[kind]).headers.get("own")


@scenario(*VERSIONS)
def binary(s, version):
    client = s.connect(version=version).subscribe(s.queue)
    for body in b"", b"\0\xff\n\0", bytes(range(256)) * 3500:
        client.do("SEND", f"destination:{s.queue}", f"content-length:{len(body)}", body=body)
        yield f"{len(body)} equal", client.next().body == body


@scenario()
def crlf(s):
    client = s.open()
    client.socket.sendall(b"CONNECT\r\naccept-version:1.2\r\nhost:localhost\r\n\r\n\0")
    yield "answer", client.read().command
    client.subscribe(s.queue).socket.sendall(f"\r\nSEND\r\ndestination:{s.queue}\r\nown:v\r\n\r\na\r\n\0".encode())
    got = client.next()
    yield "got", (got.headers.get("own"), got.body)


@scenario()
def packets(s):
    client = s.connect().subscribe(s.queue)
    frame = f"SEND\ndestination:{s.queue}\n\na\0\n".encode()
    for byte in frame:
        client.socket.sendall(bytes([byte]))
        time.sleep(0.002)
    client.socket.sendall(frame * 2)
    yield "got", client.rest(s.queue)


@scenario()
def heart_beats_from_server(s):
    client = s.connect("heart-beat:0,1000")
    yield "offered", not client.connected.headers["heart-beat"].startswith("0,")
    yield "beats", client.input.read(3)


@scenario()
def heart_beats_from_client(s):
    silent, beating = s.connect("heart-beat:1000,0"), s.connect("heart-beat:3000,0")
    for _ in range(35):
        beating.socket.sendall(b"\n")
        time.sleep(0.2)
    yield "beating", beating.ask("BEGIN", "transaction:t").command
    yield "silent is closed", "closed" in (silent.read().command, silent.read().command)


MISTAKES = {
    "command": ["HELLO"],
    "send-nowhere": ["SEND"],
    "subscribe-nowhere": ["SUBSCRIBE", "id:t"],
    "subscribe-twice": ["SUBSCRIBE", "id:s", "destination:{}"],
    "unsubscribe": ["UNSUBSCRIBE", "id:missing"],
    "selector": ["SUBSCRIBE", "id:t", "destination:{}", "selector:n ="],
    "ack": ["ACK", "id:999999999"],
    "escape": ["SEND", "destination:{}", r"own:\t"],
    "begin-twice": ["BEGIN", "transaction:t"],
    "commit": ["COMMIT", "transaction:missing"],
    "abort": ["ABORT", "transaction:missing"],
    "durable-without-id": ["SUBSCRIBE", "id:t", "destination:{}", "durable-subscription-name:d"],
}


@scenario(*MISTAKES)
def error(s, mistake):
    client = s.connect().subscribe(s.topic)
    client.do("BEGIN", "transaction:t")
    answer = client.ask(*(line.format(s.topic) for line in MISTAKES[mistake]))
    yield "answer", (answer.command, "message" in answer.headers)
    try:
        yield "then", client.ask("BEGIN", "transaction:u").command
    except ConnectionError:
        yield "then", "closed"
