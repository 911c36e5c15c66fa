"""Runs the core on the host, and the commands of Tidemark."""

import json
import os
import subprocess
from pathlib import Path

from machine import CORE_ADDRESS, TIED_TO_TEST
from ports import HOST, Ports
from progress import Failure, wait

EDGE = "plant"


def tidemark(port: int, *arguments: str) -> str:
    command = [os.environ["TIDEMARK"], *arguments, "--bootstrap", f"{HOST}:{port}"]
    result = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    if result.returncode != 0:
        raise Failure(f"`tidemark {' '.join(arguments)}` has failed: {result.stderr.strip()}")
    return result.stdout.strip()


class Core:
    def __init__(self, folder: Path, logs: Path, ports: Ports) -> None:
        self.folder, self.logs, self.ports = folder, logs, ports
        self.process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        command = [
            *TIED_TO_TEST,
            *(os.environ["TIDEMARK"], "server", "--json", "--no-http", "--data", str(self.folder / "core")),
            *("--listen", f"{HOST}:{self.ports.core_kafka}"),
            *("--edge-listen", f"{HOST}:{self.ports.core_link}", "--edge-advertise", CORE_ADDRESS),
        ]
        ready = self.folder / "core-ready"
        with open(ready, "wb") as output, open(self.logs / "core.log", "ab") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=log)
        wait(60, lambda: "" if ready.read_text() else "the core has not started")

    def stop(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None

    def invite(self) -> str:
        return tidemark(self.ports.core_kafka, "edge", "invite", EDGE)

    def wait_for_edge(self) -> None:
        def obstacle() -> str:
            state = json.loads(tidemark(self.ports.core_kafka, "edge", "list", "--json"))["state"]
            return "" if state == "online" else f"the core lists the edge as {state}"

        wait(180, obstacle, pause=1)
