"""Stands in for the scheduler, the kubelet and DNS. It runs each pod's own commands, and reports what its probe says."""

import base64
import json
import os
import re
import ssl
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.request import Request, urlopen

from commands import succeeds
from containers import GATEWAY

SERVER = "https://127.0.0.1:6443"
TOKEN = os.urandom(16).hex()
DOMAIN = "default.svc.cluster.local"


class Kubelet:
    def __init__(self, folder, network, start):
        self.folder, self.network, self.start = folder, network, start
        self.context = ssl.create_default_context(cafile=folder / "apiserver.crt")
        self.pods, self.containers, self.ready, self.workers, self.is_running = {}, {}, set(), {}, True
        # The number of ready pods after each stop of a broker, and its exit code.
        self.stops = []
        # The names of the pods that get no node.
        self.pending = set()

    def call(self, path, method="GET", body=None):
        headers = {
            "Authorization": f"Bearer {TOKEN}",
            "Content-Type": f"application/{'merge-patch+' * (method == 'PATCH')}json",
        }
        request = Request(
            f"{SERVER}/api/v1/namespaces/default/{path}".rstrip("/"),
            body and json.dumps(body).encode(),
            headers,
            method=method,
        )
        with urlopen(request, context=self.context, timeout=60) as response:
            return json.load(response)

    def run(self):
        with ThreadPoolExecutor(30) as pool:
            try:
                while self.is_running:
                    self.pods = {pod["metadata"]["uid"]: pod for pod in self.call("pods")["items"]}
                    self.workers |= {
                        uid: pool.submit(self.run_pod, pod)
                        for uid, pod in self.pods.items()
                        if uid not in self.workers and pod["metadata"]["name"] not in self.pending
                    }
                    for worker in filter(lambda one: one.done(), self.workers.values()):
                        worker.result()
                    self.publish_names()
                    time.sleep(0.3)
            finally:
                self.is_running = False

    def publish_names(self):
        names = {}
        for service in self.call("services")["items"]:
            spec, host = service["spec"], f"{service['metadata']['name']}.{DOMAIN}"
            for pod in self.pods.values() if "selector" in spec else []:
                name, is_selected = (
                    pod["metadata"]["name"],
                    spec["selector"].items() <= pod["metadata"]["labels"].items(),
                )
                if is_selected and name in (self.containers if spec.get("publishNotReadyAddresses") else self.ready):
                    names[f"{name}.{host}" if spec["clusterIP"] == "None" else host] = self.containers[name].address
        self.network.publish(names)

    def secret(self, name):
        return {key: base64.b64decode(value).decode() for key, value in self.call(f"secrets/{name}")["data"].items()}

    def variables(self, pod, container):
        fields = {f"metadata.labels['{key}']": value for key, value in pod["metadata"]["labels"].items()} | {
            "status.hostIP": GATEWAY
        }
        values = {}
        for one in container.get("env", []):
            match one.get("valueFrom"):
                case {"fieldRef": {"fieldPath": path}}:
                    values[one["name"]] = fields.get(path, "")
                case {"secretKeyRef": {"name": name, "key": key}}:
                    values[one["name"]] = self.secret(name)[key]
                case _:
                    values[one["name"]] = re.sub(r"\$\((\w+)\)", lambda found: values[found[1]], one["value"])
        return values

    def volume(self, pod, volume, group):
        folder = self.folder / volume.get("persistentVolumeClaim", {}).get(
            "claimName", pod["metadata"]["uid"] + volume["name"]
        )
        folder.mkdir(exist_ok=True)
        os.chown(folder, 0, group)
        folder.chmod(0o2775)
        if source := volume.get("secret") or volume.get("configMap"):
            files = (
                self.secret(source["secretName"])
                if "secret" in volume
                else self.call(f"configmaps/{source['name']}")["data"]
            )
            for name, text in files.items():
                (folder / name).write_text(text)
                (folder / name).chmod(source["defaultMode"])
        return folder

    def run_pod(self, pod):
        name, spec, group = pod["metadata"]["name"], pod["spec"], pod["spec"]["securityContext"]["fsGroup"]
        self.call(f"pods/{name}/binding", "POST", {"metadata": {"name": name}, "target": {"name": "node"}})
        volumes = {one["name"]: self.volume(pod, one, group) for one in spec["volumes"]}
        for one in spec.get("initContainers", []) + spec["containers"]:
            mounts = {mount["mountPath"]: volumes[mount["name"]] for mount in one["volumeMounts"]}
            container = self.containers[name] = self.start(
                name, one["args"], self.variables(pod, one), mounts, groups=group
            )
            if spec["restartPolicy"] == "Always":
                return self.watch(pod, one, container)
            while self.is_running and container.process.poll() is None:
                time.sleep(0.3)
            if container.process.returncode != 0:
                break
        return self.call(
            f"pods/{name}/status",
            "PATCH",
            {"status": {"phase": "Succeeded" if container.process.returncode == 0 else "Failed"}},
        )

    def watch(self, pod, spec, container):
        name = pod["metadata"]["name"]

        def passes(probe):
            return succeeds(
                "curl -fk -m 5", "{scheme}://{0}:{port}{path}".format(container.address, **spec[probe]["httpGet"])
            )

        while "deletionTimestamp" not in self.pods[pod["metadata"]["uid"]]["metadata"]:
            if not self.is_running:
                return
            assert container.process.poll() is None, container.log.read_text()
            if (is_ready := passes("readinessProbe") and passes("livenessProbe")) != (name in self.ready):
                (self.ready.add if is_ready else self.ready.discard)(name)
                self.call(
                    f"pods/{name}/status",
                    "PATCH",
                    {"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": str(is_ready)}]}},
                )
            time.sleep(1)
        self.ready.discard(name)
        self.stops.append((len(self.ready), container.stop()))
        self.call(f"pods/{name}?gracePeriodSeconds=0", "DELETE")
