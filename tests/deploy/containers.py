"""Runs the image as an engine would: as process 1 and as its user, with its own address and a read-only root."""

import itertools
import json
import os
import shlex
import signal
import subprocess
from pathlib import Path

from commands import DEPLOY, run, until, words

GATEWAY = "10.99.0.1"
NUMBERS = itertools.count(2)


class Image:
    def __init__(self, folder, architecture="", **env):
        storage = folder / "storage.conf"
        storage.write_text(f'[storage]\ndriver="vfs"\ngraphroot="{folder}/graph"\nrunroot="{folder}/run"\n')
        env |= {
            "ENGINE": "buildah",
            "BUILDAH_ISOLATION": "chroot",
            "CONTAINERS_STORAGE_CONF": str(storage),
            "OUTPUT": str(folder),
        }
        self.file, self.root = (
            Path(run(DEPLOY / "image/build", architecture, env=env, timeout=None).strip()),
            folder / "root",
        )
        self.root.mkdir()
        run("tar -xf", self.file, cwd=folder)
        [manifest] = json.loads((folder / "manifest.json").read_text())
        for layer in manifest["Layers"]:
            run("tar --numeric-owner -xf", folder / layer, cwd=self.root)
        described = json.loads((folder / manifest["Config"]).read_text())
        self.config, self.architecture, self.tag = (
            described["config"],
            described["architecture"],
            manifest["RepoTags"][0].split("/")[-1],
        )
        (self.root / "etc/hosts").touch()

    def resolve(self, path):
        return (self.root / path.lstrip("/")).resolve()


class Network:
    """Its hosts file stands in for DNS, in the containers and in the tests."""

    def __init__(self, folder):
        self.hosts, self.names, self.containers = folder / "hosts", {}, []
        self.publish({})
        run("mount --bind", self.hosts, "/etc/hosts")
        run(
            "ip -batch -",
            input=f"link set lo up\nlink add name pods type bridge\naddr add {GATEWAY}/24 dev pods\nlink set pods up\n",
        )

    def publish(self, names):
        self.names |= names
        # The file is never truncated, so that no reader finds it empty.
        self.hosts.touch()
        with self.hosts.open("r+") as file:
            file.write(
                "".join(
                    f"{address} {name}\n" for name, address in (self.names | {"localhost": "127.0.0.1"}).items()
                ).ljust(4095)
                + "\n"
            )


class Container:
    def __init__(self, image, network, name, args=None, env=None, mounts=None, user=None, groups=""):
        number = next(NUMBERS)
        self.address, self.log, root = f"10.99.0.{number}", network.hosts.with_name(f"{name}-{number}.log"), image.root
        variables = image.config["Env"] + [f"{key}={value}" for key, value in (env or {}).items()]
        self.inside = [
            "env",
            "-i",
            *variables,
            "/usr/sbin/chroot",
            f"--userspec={user or image.config['User']}",
            f"--groups={groups}",
            str(root),
        ]
        steps = [["mount", "--bind", "-o", "ro", root, root], ["mount", "--bind", network.hosts, root / "etc/hosts"]]
        for target, source in ({"/proc": "/proc", "/dev": "/dev"} | (mounts or {})).items():
            image.resolve(target).mkdir(parents=True, exist_ok=True)
            steps.append(["mount", "--bind", source, image.resolve(target)])
        steps += [
            ["hostname", name],
            ["read", "_"],
            ["exec", *self.inside, *image.config["Entrypoint"], *(args or image.config["Cmd"])],
        ]
        script = "\n".join(shlex.join(map(str, step)) for step in steps)
        with self.log.open("w") as log:
            command = words(["unshare --net --mount --uts --pid --mount-proc --kill-child sh -ec", [script]])
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log)
        network.containers.append(self)
        self.pid = int(until("it has started", lambda: subprocess.getoutput(f"pgrep -P {self.process.pid}")))
        self.network = ["nsenter", "--net", f"--target={self.pid}"]
        self.exec = [*self.network, "--mount", *self.inside]
        self.tidemark = [*self.exec, "tidemark"]
        run(
            "ip -batch -",
            input=f"link add pod{number} type veth peer name eth0 netns {self.pid}\nlink set pod{number} master pods up\n",
        )
        run(
            self.network,
            "ip -batch -",
            input=f"link set lo up\naddr add {self.address}/24 dev eth0\nlink set eth0 up\n",
        )
        network.publish({name: self.address})
        self.process.stdin.write(b"\n")
        self.process.stdin.close()

    def stop(self):
        if self.process.poll() is None:
            os.kill(self.pid, signal.SIGTERM)
        return self.process.wait(60)
