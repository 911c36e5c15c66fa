"""An edge and a core of three servers, from Tidemark or from NATS. All four sync what they confirm, and the link has TLS."""

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Protocol

from confluent_kafka import Consumer, TopicPartition
from processes import Processes, output, succeeds, until
from secure_clusters import HOSTS
from site_clients import Device, Mqtt, Nats

EDGE_HOST = "127.0.0.19"
# The edge connects to the proxy, which connects to the first server of the core.
LINK_PORT, PROXY_PORT = 7443, 7444


class Site(Protocol):
    name: str
    edge: Processes
    core: Processes

    def start_edge(self) -> None: ...

    async def prepare(self) -> None: ...

    async def device(self) -> Device: ...

    def arrivals(self) -> AsyncIterator[bytes]: ...


class TidemarkSite:
    name = "Tidemark"

    def __init__(self, edge: Processes, core: Processes, program: str) -> None:
        self.edge, self.core, self.program = edge, core, program
        self.bootstrap = ["--bootstrap", f"{HOSTS[1]}:9092"]
        voters = ",".join(f"{broker}@{host}:9093" for broker, host in HOSTS.items())
        link = [f"--edge-listen={HOSTS[1]}:{LINK_PORT}", f"--edge-advertise={HOSTS[1]}:{PROXY_PORT}"]
        for broker, host in HOSTS.items():
            flags = [f"--data={broker}", f"--node-id={broker}", f"--voters={voters}", f"--listen={host}:9092"]
            core.spawn(str(broker), program, "server", "--no-http", *flags, *(link if broker == 1 else []))
        until("the core is healthy", lambda: succeeds(program, "cluster", "status", "--check", *self.bootstrap))
        self.token = json.loads(output(program, "edge", "invite", "site", "--json", *self.bootstrap))["token"]

    def start_edge(self) -> None:
        ports = [f"--listen={EDGE_HOST}:9092", f"--mqtt={EDGE_HOST}:1883", "--no-http"]
        joining = ["--join", self.token, "--set", "tidemark.join.proxy=none"]
        self.edge.spawn("edge", self.program, "server", "--data=edge", *ports, *joining)

    async def prepare(self) -> None:
        """The first message creates the topic and its copy."""

    async def device(self) -> Device:
        return await Mqtt.connect(EDGE_HOST, 1883)

    async def arrivals(self) -> AsyncIterator[bytes]:
        while not await asyncio.to_thread(succeeds, self.program, "topic", "describe", "site.mqtt", *self.bootstrap):
            await asyncio.sleep(0.2)
        settings = {"group.id": "unused", "enable.auto.commit": False, "fetch.queue.backoff.ms": 10}
        consumer = Consumer(settings | {"bootstrap.servers": self.bootstrap[1]})
        partitions = consumer.list_topics("site.mqtt", 60).topics["site.mqtt"].partitions
        consumer.assign([TopicPartition("site.mqtt", partition, 0) for partition in partitions])
        while True:
            first = await asyncio.to_thread(consumer.poll, 0.5)
            for message in [first, *consumer.consume(10_000, 0)] if first else []:
                if message.error():
                    raise RuntimeError(f"The reader in the core has an error: {message.error()}")
                yield message.value()


class NatsSite:
    name = "NATS"

    def __init__(self, edge: Processes, core: Processes, program: str, certificates: Path) -> None:
        self.edge, self.core, self.program, self.certificates = edge, core, program, certificates
        key = str(certificates / HOSTS[1] / "server.pem")
        link = {"listen": f"{HOSTS[1]}:{LINK_PORT}", "no_advertise": True, "tls": {"cert_file": key, "key_file": key}}
        routes = [f"nats://{host}:6222" for host in HOSTS.values()]
        for server, host in HOSTS.items():
            cluster = {"name": "core", "listen": f"{host}:6222", "routes": routes}
            self.spawn(core, str(server), host, "core", {"cluster": cluster, "leafnodes": link if server == 1 else {}})
        until("the core listens", lambda: all("Server is ready" in core.log(name) for name in core.running))

    def spawn(self, processes: Processes, name: str, host: str, domain: str, more: dict[str, object]) -> None:
        jetstream = {"store_dir": name, "domain": domain, "sync_interval": "always"}
        file = processes.folder / f"{name}.conf"
        file.write_text(json.dumps({"server_name": f"n{name}", "listen": f"{host}:4222", "jetstream": jetstream} | more))
        processes.spawn(name, self.program, "--config", file)

    def start_edge(self) -> None:
        remote = {"url": f"tls://{HOSTS[1]}:{PROXY_PORT}", "tls": {"ca_file": str(self.certificates / "ca.pem")}}
        self.spawn(self.edge, "edge", EDGE_HOST, "edge", {"leafnodes": {"remotes": [remote]}})

    async def prepare(self) -> None:
        edge, core = await Nats.connect(EDGE_HOST, 4222), await Nats.connect(HOSTS[1], 4222)
        await edge.manage("STREAM.CREATE.readings", {"name": "readings", "subjects": ["readings"], "storage": "file"})
        mirror = {"name": "readings", "external": {"api": "$JS.edge.API"}}
        await core.manage("STREAM.CREATE.copy", {"name": "copy", "mirror": mirror, "storage": "file", "num_replicas": 3})
        edge.writer.close()
        core.writer.close()

    async def device(self) -> Device:
        return await Nats.connect(EDGE_HOST, 4222)

    async def arrivals(self) -> AsyncIterator[bytes]:
        reader, manager = await Nats.connect(HOSTS[1], 4222), await Nats.connect(HOSTS[1], 4222)
        # Like the reader of Tidemark, this one stores no position.
        consumer = {"deliver_subject": reader.inbox, "ack_policy": "none", "mem_storage": True, "num_replicas": 1}
        await manager.manage("CONSUMER.CREATE.copy", {"stream_name": "copy", "config": consumer})
        manager.writer.close()
        while True:
            yield await reader.receive()
