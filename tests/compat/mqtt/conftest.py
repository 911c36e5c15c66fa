"""A broker with TLS on all its ports, and paho-mqtt as its client."""

import json
import queue
import ssl
import subprocess
import urllib.error
import urllib.request

import paho.mqtt.client as paho
import pytest

SETTINGS = """
listeners=SSL://127.0.0.1:0,SASL_SSL://127.0.0.1:0
tidemark.http.listener=127.0.0.1:0
tidemark.mqtt.listeners=127.0.0.1:0
tidemark.devices.mqtt.listeners=127.0.0.1:0
tidemark.devices.http.listeners=127.0.0.1:0
"""


class Client(paho.Client):
    """Puts CONNACK, SUBACK, messages and DISCONNECT into one queue."""

    def __init__(self, protocol, client_id):
        super().__init__(paho.CallbackAPIVersion.VERSION2, client_id, protocol=protocol, reconnect_on_failure=False)
        self.events = queue.Queue()
        self.on_connect = self.on_subscribe = self.on_disconnect = lambda *arguments: self.events.put(arguments[3])
        self.on_message = lambda _client, _data, message: self.events.put(message)

    def next(self):
        return self.events.get(timeout=60)


class Site:
    def __init__(self, home, banner):
        self.home, self.banner, self.admin = home, banner, home / "certs/admin/client.pem"

    def run(self, line, text=""):
        options = ["--bootstrap", self.banner["kafka"], "--client-config", "certs/admin/client.properties"]
        return subprocess.check_output(["tidemark", *line.split(), *options], cwd=self.home, input=text, text=True)

    def tls(self, pem=None):
        context = ssl.create_default_context(cafile=self.home / "certs/ca.pem")
        if pem:
            context.load_cert_chain(pem)
        return context

    def connect(self, port, pem=None, login=None, protocol=paho.MQTTv5, client_id=""):
        client = Client(protocol, client_id)
        client.tls_set_context(self.tls(pem))
        if login:
            client.username_pw_set(*login)
        client.connect("127.0.0.1", int(self.banner[port].split(":")[1]))
        client.loop_start()
        client.code = client.next()
        return client

    def request(self, port, line, body, context, headers=()):
        method, path = line.split()
        headers = {"Content-Type": "application/json", **dict(headers)}
        request = urllib.request.Request(f"https://{self.banner[port]}{path}", json.dumps(body).encode(), headers, method=method)
        try:
            return urllib.request.urlopen(request, context=context, timeout=60).status
        except urllib.error.HTTPError as error:
            return error.code

    def manage(self, line, body):
        return self.request("http", line, body, self.tls(self.admin))


@pytest.fixture(scope="session")
def site(tmp_path_factory):
    home = tmp_path_factory.mktemp("site")
    subprocess.check_output(["tidemark", "cert", "init", "certs", "--node", "127.0.0.1"], cwd=home)
    file = home / "certs/127.0.0.1/server.properties"
    fixed_ports = ("tidemark.raft.", "listener.name.raft.", "controller.", "advertised.")
    file.write_text("\n".join(line for line in file.read_text().splitlines() if not line.startswith(fixed_ports)) + SETTINGS)
    with subprocess.Popen(["tidemark", "server", "--config", file, "--json"], cwd=home, stdout=subprocess.PIPE) as broker:
        try:
            yield Site(home, json.loads(broker.stdout.readline()))
        finally:
            broker.kill()
