"""Three brokers of Tidemark or of Apache Kafka. Broker N has the address 127.0.0.1N and a Unix group of its own."""

import json
import os
import re
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

IDS = (1, 2, 3)
EDGE = 9
GROUP_BASE = 60000
KAFKA = str(Path(__file__).resolve().parents[2] / "tests/kafka/kafka.sh")


def host(broker: int) -> str:
    return f"127.0.0.1{broker}"


def output(*command: str | Path) -> str:
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def until(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + 120
    while not holds():
        if time.monotonic() > deadline:
            raise TimeoutError(f"This has not happened within two minutes: {what}.")
        time.sleep(0.2)


class Cluster:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def data(self, broker: int) -> str:
        return str(self.folder / str(broker) / "data")

    def spawn(self, broker: int, *command: str | Path) -> None:
        with (self.folder / f"{broker}.log").open("a") as log:
            environment = os.environ | {"JAVA_HEAP": "-Xmx1G"}
            self.processes[broker] = subprocess.Popen(
                command, stdout=log, stderr=log, group=GROUP_BASE + broker, env=environment
            )

    def controller(self) -> int:
        raise NotImplementedError


class Tidemark(Cluster):
    def __init__(self, folder: Path, program: str) -> None:
        super().__init__(folder)
        self.program = program
        voters = ",".join(f"{broker}@{host(broker)}:9093" for broker in IDS)
        for broker in IDS:
            ports = {"mqtt": 1883, "amqp": 5672, "stomp": 61613, "edge-listen": 7443}
            flags = [f"--{name}={host(broker)}:{port}" for name, port in ports.items()]
            self.serve(broker, f"--node-id={broker}", f"--voters={voters}", *flags)
        until("the cluster is healthy", lambda: self.ask(1, "cluster", "status", "--json").count('"state":"up"') == 3)

    def serve(self, broker: int, *flags: str) -> None:
        ports = [f"--listen={host(broker)}:9092", f"--http={host(broker)}:8080"]
        self.spawn(broker, self.program, "server", "--data", self.data(broker), *ports, *flags)

    def ask(self, broker: int, *arguments: str) -> str:
        command = [self.program, *arguments, "--bootstrap", f"{host(broker)}:9092"]
        return subprocess.run(command, check=False, capture_output=True, text=True).stdout

    def controller(self) -> int:
        voters = map(json.loads, self.ask(1, "cluster", "voters", "--json").splitlines())
        return next(int(voter["broker"]) for voter in voters if voter["metadata"] == "controller")

    def link_edge_to(self, broker: int) -> None:
        """An edge chooses its broker at random, so it is restarted until it has the right one."""
        token = json.loads(self.ask(broker, "edge", "invite", "site", "--json"))["token"]
        log = self.folder / f"{EDGE}.log"
        while True:
            log.write_text("")
            self.serve(EDGE, "--join", token)
            until("the edge is linked", lambda: "is connected to the core" in log.read_text())
            if re.search(f"is connected to the core.*{host(broker)}", log.read_text()):
                return
            self.processes[EDGE].terminate()
            self.processes[EDGE].wait()


class Kafka(Cluster):
    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        for broker in IDS:
            settings = {
                "controller.quorum.voters": ",".join(f"{voter}@{host(voter)}:9093" for voter in IDS),
                "listeners": f"PLAINTEXT://{host(broker)}:9092,CONTROLLER://{host(broker)}:9093",
                "advertised.listeners": f"PLAINTEXT://{host(broker)}:9092",
                "log.dirs": self.data(broker),
            }
            file = folder / f"{broker}.properties"
            usual = output("bash", KAFKA, "config", str(broker), "3")
            file.write_text(usual + "".join(f"{key}={value}\n" for key, value in settings.items()))
            output("bash", KAFKA, "kafka-storage", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c", file)
            self.spawn(broker, "bash", KAFKA, "class", "kafka.Kafka", file)
        until("all brokers serve", lambda: self.ask("kafka-broker-api-versions").count("(id: ") == 3)

    def ask(self, tool: str, *arguments: str) -> str:
        command = ["bash", KAFKA, tool, "--bootstrap-server", f"{host(1)}:9092", *arguments]
        return subprocess.run(command, check=False, capture_output=True, text=True).stdout

    def controller(self) -> int:
        return int(re.findall(r"LeaderId:\s*(\d+)", self.ask("kafka-metadata-quorum", "describe", "--status"))[0])
