"""The limits on idle memory and on the size of the image. `.ci/run limits` checks them for the profile dist."""

import re
import time
from pathlib import Path

import pytest
from commands import TIDEMARK, run, running, succeeds, until

IS_DEBUG = Path(TIDEMARK).parent.name == "debug"


def anonymous_bytes(process):
    """Returns RssAnon. A debug build has far larger tables of addresses, so its own file does not count."""
    maps = re.findall(
        r"^\w+-\w+ (.*)\n(?:.*\n)*?Anonymous: +(\d+)", Path(f"/proc/{process.pid}/smaps").read_text(), re.MULTILINE
    )
    return 1024 * sum(int(size) for name, size in maps if not (IS_DEBUG and name.endswith(TIDEMARK)))


def test_an_idle_broker_and_an_idle_edge_are_small(tmp_path):
    alone = "server --data alone --listen 127.0.0.1:9292 --http 127.0.0.1:8280"
    core = "server --data core --no-http --edge-listen 127.0.0.1:7443"
    edge = "server --data edge --listen 127.0.0.1:9192 --mqtt 127.0.0.1:1883 --join"
    with running(TIDEMARK, alone, cwd=tmp_path) as broker, running(TIDEMARK, core, cwd=tmp_path):
        until("the core accepts edges", lambda: succeeds(TIDEMARK, "edge list"))
        with running(TIDEMARK, edge, run(TIDEMARK, "edge invite site"), cwd=tmp_path) as site:
            until("the edge takes a message", lambda: succeeds("mosquitto_pub -h 127.0.0.1 -q 1 -t a -m 1"))
            until("the core has its topic", lambda: "site.mqtt" in run(TIDEMARK, "topic list"))
            time.sleep(10)
            sizes = anonymous_bytes(broker), anonymous_bytes(site)
            assert "online" in run(TIDEMARK, "edge list")
    print("RssAnon of a broker and of an edge:", sizes)
    assert 0 < sizes[0] <= 6e6 and 0 < sizes[1] <= 10e6, sizes


@pytest.mark.skipif(IS_DEBUG, reason="the size of a debug build says nothing")
def test_the_image_is_small(image):
    print("bytes of the image:", image.file.stat().st_size)
    assert image.file.stat().st_size <= 40e6
