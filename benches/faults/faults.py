"""The faults of one broker, the victim. They last until the run ends."""

import signal
import subprocess
from collections.abc import Iterable
from contextlib import ExitStack
from pathlib import Path

from clusters import GROUP_BASE, IDS, Cluster, host, output

NAMES = (
    "kill",
    "controller-link",
    "client-link",
    "cut-off",
    "deaf",
    "frozen",
    "hanging-syncs",
    "slow-syncs",
    "frozen-files",
)


def mount_disks(folder: Path) -> None:
    """Gives each broker a file system that can be frozen."""
    for broker in IDS:
        image = folder / f"{broker}.image"
        output("mkfs.ext4", "-q", image, "4G")
        output("mount", "--mkdir", "-o", "loop", image, folder / str(broker))


def drop(calls: Iterable[tuple[int, int]]) -> None:
    """Drops the packets from the first broker of each pair to the ports of the second, without telling the sender."""
    marks = "".join(f"meta skgid {GROUP_BASE + broker} meta mark set {broker}\n" for broker in IDS)
    drops = "".join(f"meta mark {caller} ip daddr {host(callee)} drop\n" for caller, callee in calls)
    chains = [
        f"chain {hook}s {{ type filter hook {hook} priority 0\n{rules}}}\n"
        for hook, rules in [("output", marks), ("input", drops)]
    ]
    subprocess.run(["nft", "-f", "-"], input=f"table ip faults {{\n{''.join(chains)}}}\n", text=True, check=True)


def cause(name: str, cluster: Cluster, victim: int, home: int, undo: ExitStack) -> None:
    process = cluster.processes[victim]
    third = sum(IDS) - victim - home
    match name:
        case "kill":
            process.kill()
        case "frozen":
            process.send_signal(signal.SIGSTOP)
        case "controller-link":
            drop([(victim, third), (third, victim)])
        case "client-link":
            drop([(victim, home), (home, victim)])
        case "cut-off":
            drop([(victim, home), (home, victim), (victim, third), (third, victim)])
        case "deaf":
            drop([(home, victim), (third, victim)])
        case "hanging-syncs" | "slow-syncs":
            syncs = "fsync,fdatasync,sync_file_range,syncfs,msync"
            inject = f"--inject={syncs}:delay_enter={3 if name == 'slow-syncs' else 1000}s"
            subprocess.Popen(["strace", "-fq", "-o/dev/null", f"--trace={syncs}", inject, f"-p{process.pid}"])
        case "frozen-files":
            output("fsfreeze", "--freeze", cluster.folder / str(victim))
            undo.callback(output, "fsfreeze", "--unfreeze", cluster.folder / str(victim))
