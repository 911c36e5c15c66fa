"""A core is killed 102 times, an edge is replaced, and new fields appear, while the table is merged and swept."""

import json
import os
import random
import time

from conftest import PORTS, until
from readers import READERS, catalogue

# Every other round has a second kill.
ROUNDS = 68
DAY_MS = 86_400_000
CLOCK = "tidemark.payload.time=value.ts"


def test_each_record_is_there_once_with_its_time(start, tmp_path):
    chance = random.Random(int(os.environ.get("ICEBERG_SEED", "1")))
    core = start("core", "--edge-listen", f"127.0.0.1:{next(PORTS)}")

    def join(folder, *flags):
        edge = start(folder, "--join", core.run("edge", "invite", "plant", *flags).strip())
        edge.run("topic", "create", "sensors", "-p", 2, "-c", CLOCK)
        return edge

    sent = {}

    def send(broker, topic, fields):
        lines = []
        for number in range(len(sent), len(sent) + 20):
            # Most readings are from the last days, and some clocks are far off.
            days = chance.choice([0, 0, 0, 1, 2, 3, 15_000, -4000])
            sent[number] = {"n": number, "ts": int(time.time() * 1000) - days * DAY_MS, **fields}
            lines.append(f"oven-{number % 7}:{json.dumps(sent[number])}\n")
        broker.run("produce", topic, "-k", ":", text="".join(lines))

    def stored():
        lines = (core.run("consume", topic, "--json") for topic in ["local.sensors", "plant.sensors"])
        return [json.loads(line) for text in lines for line in text.splitlines()]

    def await_copies():
        until("the core has all records", lambda: len(stored()) == len(sent))

    edge = join("edge")
    core.run("topic", "create", "local.sensors", "-p", 3, "-c", CLOCK)
    send(core, "local.sensors", {})
    location = f"file://{tmp_path}/lake"
    core.run("table", "create", "sensors", "--from", "*.sensors", "--to", location, "--every", "1s", "--keep-snapshots", "2s")
    for turn in range(ROUNDS):
        fields = {f"field_{turn // 10}": turn}
        send(edge, "sensors", fields)
        send(core, "local.sensors", fields)
        if turn == ROUNDS // 2:
            await_copies()
            edge.kill()
            edge = join("successor", "--replace")
        core.kill()
        # A broker writes the table as soon as it starts, so the second kill meets that work.
        if turn % 2 == 0:
            core.start()
            time.sleep(chance.uniform(0, 0.25))
            core.kill()
        core.start()
    await_copies()
    core.await_rows(len(sent))

    # Four days and the rows without a day remain, and each of the past ones is merged into one file.
    def is_tidy():
        table = core.table()
        return table["files"] <= 11 + 5 and len(list((tmp_path / "lake/data").iterdir())) == table["files"]

    until("only the table's files are left", is_tidy)
    assert (core.table()["lag"], core.table()["problems"]) == (0, [])
    core.run("table", "delete", "sensors")
    core.run("table", "create", "sensors", "--from", "*.sensors", "--to", location, "--every", "1h")

    expected = {}
    for record in stored():
        value = sent[json.loads(record["value"])["n"]]
        place = (record["topic"], record["partition"], record["offset"])
        expected[place] = {"_timestamp": record["timestamp"] * 1000, "_time": value["ts"] * 1000, "_key": record["key"], **value}
    since = time.strftime("%Y-%m-%dT00:00:00+00:00", time.gmtime(time.time() - 86_400))
    since_us = (int(time.time()) // 86_400 - 1) * DAY_MS * 1000
    for read in READERS:
        rows = read(core, location, "true")
        places = [tuple(row.pop(name) for name in ["_topic", "_kafka_partition", "_offset"]) for row in rows]
        assert sorted(places) == sorted(expected), read.__name__
        cells = [{name: cell for name, cell in row.items() if cell is not None} for row in rows]
        assert dict(zip(places, cells, strict=True)) == expected, read.__name__
        recent = read(core, location, f"_time >= '{since}'")
        assert len(recent) == sum(row["_time"] >= since_us for row in expected.values()), read.__name__

    for file in catalogue(core).load_table("default.sensors").scan().plan_files():
        day = file.file.partition[0] if len(file.file.partition) else None
        first, last = (int.from_bytes(bounds[5], "little") for bounds in [file.file.lower_bounds, file.file.upper_bounds])
        assert day is None or first // (DAY_MS * 1000) == last // (DAY_MS * 1000) == day
