"""Installs the edge in the virtual machine, and switches that machine on and off."""

import os
import subprocess
import threading
from pathlib import Path

from ports import HOST, Ports
from progress import Failure, wait
from samples import Sample, collect

MEMORY_MB = 256
BOOT_SECONDS_MAX = 300
# The guest can reach nothing but this address, which QEMU connects to the core. While the core is absent, each
# connection to it is closed at once.
CORE_ADDRESS = "10.0.2.100:7443"
# A program with this prefix ends with the test, even if the test is killed.
TIED_TO_TEST = "setpriv", "--pdeathsig", "KILL"
GUEST_PORTS = {"kafka": 9092, "http": 8080, "mqtt": 1883, "amqp": 5672, "stomp": 61613}


def accelerator() -> str:
    # Some virtual hosts have /dev/kvm although their processor has no support for it. The guest's kernel hangs there.
    has_support = not {"vmx", "svm"}.isdisjoint(Path("/proc/cpuinfo").read_text().split())
    return "kvm" if has_support and os.access("/dev/kvm", os.R_OK | os.W_OK) else "tcg"


class Machine:
    def __init__(self, folder: Path, logs: Path, ports: Ports) -> None:
        self.folder, self.logs, self.ports = folder, logs, ports
        self.samples: list[Sample] = []
        self.boots = 0
        self.qemu: subprocess.Popen[bytes] | None = None

    def install(self, system: str, package: str, disk_mb: int, token: str) -> None:
        """Only addresses are set, because the broker must find its own sizes for such a machine."""
        settings = {
            "listeners": f"PLAINTEXT://0.0.0.0:{GUEST_PORTS['kafka']}",
            "advertised.listeners": f"PLAINTEXT://{HOST}:{self.ports.kafka}",
            "tidemark.http.listener": f"0.0.0.0:{GUEST_PORTS['http']}",
            **{f"tidemark.{name}.listeners": f"0.0.0.0:{GUEST_PORTS[name]}" for name in ("mqtt", "amqp", "stomp")},
            "tidemark.allow.plaintext": "true",
            "tidemark.join.token": token,
        }
        command = [str(Path(__file__).parent / "guest/install"), system, package, str(self.folder), str(disk_mb)]
        subprocess.run(command, input="\n".join(map("=".join, settings.items())), text=True, check=True)

    def boot(self) -> None:
        """Returns when systemd reports the service as active. Nothing in the guest is touched from outside."""
        self.boots += 1
        network = ["user,id=net,restrict=on,ipv6=off", f"guestfwd=tcp:{CORE_ADDRESS}-cmd:nc -N {HOST} {self.ports.core_link}"]
        network += [f"hostfwd=tcp:{HOST}:{getattr(self.ports, name)}-:{port}" for name, port in GUEST_PORTS.items()]
        command = [
            *TIED_TO_TEST,
            *("qemu-system-x86_64", "-nodefaults", "-no-reboot", "-display", "none", "-m", str(MEMORY_MB)),
            *("-accel", accelerator(), "-cpu", "max"),
            *("-kernel", "vmlinuz", "-initrd", "initrd.img", "-append", "root=/dev/vda ro console=ttyS0 quiet panic=-1"),
            *("-drive", "file=root.img,format=raw,if=virtio", "-drive", "file=data.img,format=raw,if=virtio"),
            *("-netdev", ",".join(network), "-device", "virtio-net-pci,netdev=net,romfile=", "-device", "virtio-rng-pci"),
            *("-serial", f"file:{self.logs}/boot-{self.boots:02}.log", "-serial", "stdio"),
        ]
        with open(self.logs / "qemu.log", "ab") as log:
            self.qemu = subprocess.Popen(command, cwd=self.folder, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log)
        threading.Thread(target=collect, args=(self.qemu.stdout, self.boots, self.samples), daemon=True).start()
        wait(BOOT_SECONDS_MAX, self.why_not_active)

    def why_not_active(self) -> str:
        self.check_running()
        if not self.samples or self.samples[-1].boot != self.boots:
            return f"boot {self.boots} has sent no sample"
        return "" if self.samples[-1].state == "active" else f"the service is {self.samples[-1]}"

    def check_running(self) -> None:
        if self.qemu and self.qemu.poll() is not None:
            raise Failure(f"The machine has stopped by itself, and QEMU's status is {self.qemu.returncode}.")

    def wait_for_sample(self) -> None:
        count = len(self.samples)
        wait(60, lambda: "" if len(self.samples) > count else "the guest has sent no new sample")

    def cut_power(self) -> None:
        """The guest's page cache ends with QEMU's process. What the guest has handed to its disks stays."""
        if self.qemu:
            self.qemu.kill()
            self.qemu.wait()
            self.qemu = None
