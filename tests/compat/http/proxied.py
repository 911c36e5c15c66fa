"""Uploads and follows a topic through nginx with curl, wget and urllib, and counts what is stored and delivered.

Usage: proxied.py HTTP DEFAULT UNBUFFERED

HTTP is the bridge. DEFAULT is a plain `proxy_pass`, and UNBUFFERED one that passes requests on while they arrive.
"""

import json
import subprocess
import sys
import tempfile
import time
from urllib.error import HTTPError
from urllib.request import Request, urlopen

HTTP, DEFAULT, UNBUFFERED = (f"http://{address}/v1/streams" for address in sys.argv[1:])
COUNT = 50_000
LINES = [f'{{"n":{number}}}\n'.encode() for number in range(COUNT)]
NDJSON = {"Content-Type": "application/x-ndjson"}


def stored(topic):
    with urlopen(f"{HTTP}/{topic}/partitions/0") as response:
        return json.load(response)["latest"]


def status(url, body, headers=NDJSON):
    """Reads only the status, and closes."""
    try:
        with urlopen(Request(url, body, headers), timeout=60) as response:
            return response.status
    except HTTPError as error:
        return error.code


def with_programs(name, streams):
    with tempfile.NamedTemporaryFile() as file:
        file.writelines(LINES)
        file.flush()
        commands = {
            "curl": ["curl", "-sS", "--fail", "-X", "POST", "-T", file.name],
            "chunked": ["curl", "-sS", "--fail", "-T", file.name, "-H", "Transfer-Encoding: chunked"],
            "wget": ["wget", "-qO-", f"--post-file={file.name}"],
        }
        for program, command in commands.items():
            topic = f"{name}-{program}"
            arguments = ["--header", "Content-Type: application/x-ndjson", f"{streams}/{topic}/records:bulk"]
            results = subprocess.run(command + arguments, capture_output=True, check=True, timeout=60).stdout
            offsets = [json.loads(line)["offset"] for line in results.splitlines()]
            assert (offsets, stored(topic)) == (list(range(COUNT)), COUNT), topic


def with_urllib(name, streams):
    url = f"{streams}/{name}/records:bulk"
    assert (status(url, b"".join(LINES)), stored(name)) == (200, COUNT), name
    assert status(url, b"time,t\n1,20\n") == 400, name
    # The second file ends the upload after its first line.
    numbered = NDJSON | {"Producer-Id": "gw7"}
    assert [status(url, body, numbered) for body in (b"1\n2\n", b"1\n" + b"".join(LINES))] == [200, 422], name
    assert stored(name) == COUNT + 2, name


def with_a_pause(name, streams, headers):
    def body():
        yield LINES[0]
        time.sleep(1.5)
        yield b"".join(LINES[1:1000])

    assert (status(f"{streams}/{name}/records:bulk", body(), NDJSON | headers), stored(name)) == (200, 1000), name


def follow(topic, streams):
    """Replays an upload as events, and then gets each new record before the next one is written."""
    request = Request(f"{streams}/{topic}/records?offset=earliest", headers={"Accept": "text/event-stream"})
    with urlopen(request, timeout=10) as response:
        values = (json.loads(line[5:])["value"] for line in response if line.startswith(b"data:"))
        assert [next(values)["n"] for _ in range(COUNT)] == list(range(COUNT))
        for text in "abc":
            assert status(f"{streams}/{topic}/records", text.encode(), {}) == 201
            assert next(values) == text


for way, url in ("default", DEFAULT), ("unbuffered", UNBUFFERED):
    with_programs(way, url)
    with_urllib(way, url)
with_a_pause("paused", DEFAULT, {})
with_a_pause("paused-unbuffered", UNBUFFERED, {"Prefer": "results=at-end"})
follow("default-curl", DEFAULT)
