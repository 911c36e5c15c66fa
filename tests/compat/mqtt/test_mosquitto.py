"""The same files for Mosquitto and for Tidemark, and bridges between the two."""

import getpass
import json
import os
import queue
import random
import signal
import socket
import ssl
import subprocess
import time

import paho.mqtt.client as paho
import pytest


def until(condition):
    deadline = time.monotonic() + 90
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Broker:
    """Runs either program with a mosquitto.conf. The lines of `config` belong to the second listener."""

    def __init__(self, program, home, config):
        self.home, self.clients = home, []
        # These ports lie below those that the kernel gives to outgoing connections.
        self.open_port, self.port = [port for port in random.sample(range(7000, 9000), 20) if not listens(port)][:2]
        file = home / f"{self.port}.conf"
        file.write_text(
            f"per_listener_settings true\nuser {getpass.getuser()}\nlog_dest none\nmax_queued_messages 9999\nset_tcp_nodelay true\n"
            f"listener {self.open_port} 127.0.0.1\nallow_anonymous true\nlistener {self.port} 127.0.0.1\n{config}\n"
        )
        own = ["server", "--json", "--listen", "127.0.0.1:0", "--no-http", "--data", str(self.port), "--mosquitto-config"]
        self.command = [program, *(own if program == "tidemark" else ["-c"]), file]
        self.start()

    def start(self):
        self.process = subprocess.Popen(self.command, cwd=self.home, stdout=subprocess.PIPE)
        if self.command[0] == "tidemark":
            self.kafka = json.loads(self.process.stdout.readline())["kafka"]
        until(lambda: listens(self.port) and listens(self.open_port))

    def kill(self):
        self.process.kill()
        self.process.communicate()

    def connect(self, port=None, login=None, tls=None, client_id="", transport="tcp"):
        """Returns None if the client is refused."""
        client = paho.Client(paho.CallbackAPIVersion.VERSION2, client_id, transport=transport, reconnect_on_failure=False)
        client.events, client.got = queue.Queue(), []
        client.on_connect = client.on_subscribe = client.on_disconnect = lambda *all: client.events.put(all[3])
        client.on_message = lambda _client, _data, message: client.got.append((message.topic, message.payload.decode()))
        if login:
            client.username_pw_set(*login)
        if tls:
            client.tls_set_context(tls)
        try:
            client.connect("localhost" if tls else "127.0.0.1", port or self.open_port)
        except (ssl.SSLError, ConnectionError):
            return None
        client.loop_start()
        self.clients.append(client)
        return client if client.events.get(timeout=60) == 0 else None


@pytest.fixture
def start(tmp_path):
    brokers = []
    yield lambda program, config="": brokers.append(Broker(program, tmp_path, config)) or brokers[-1]
    for broker in brokers:
        broker.process.kill()
        broker.process.wait()
        for client in broker.clients:
            client.loop_stop()


def subscribe(client, *filters):
    client.subscribe([(one, 1) for one in filters])
    assert client.events.get(timeout=60) == [1] * len(filters)
    return client


def publish(client, messages, **options):
    for sent in [client.publish(name, payload, **{"qos": 1, **options}) for name, payload in messages]:
        sent.wait_for_publish(60)
        assert sent.is_published()


def acl_file(choices):
    def line(kind):
        levels = choices.choices(["a", "ann", "+", "+", "$x", "%u", "%c"], k=choices.randint(0, 2))
        last = ["#"] if not levels or choices.random() < 0.5 else []
        return f"{kind} {choices.choice(['read', 'write', 'readwrite', 'deny', ''])} {'/'.join(levels + last)}"

    blocks = ["", *(f"user {user}" for user in choices.choices(["ann", "a/ann", "+", "bob smith"], k=4))]
    lines = [[block, *map(line, choices.choices(["topic", "topic", "pattern"], k=choices.randint(0, 4)))] for block in blocks]
    ends = [f"user {user}\ntopic read $end" for user in ["ann", "a/ann", "+", "bob smith"]]
    return "\n".join(["topic read $end", *(one for block in lines for one in block), *ends, "pattern read $end\n"])


@pytest.mark.parametrize("seed", range(int(os.environ.get("ACL_SEEDS", "20"))))
def test_a_generated_acl_file_allows_the_same(start, tmp_path, seed):
    (tmp_path / "acl").write_text(acl_file(random.Random(seed)))
    levels = ["a", "ann", "$x", "%u", "bob smith"]
    names = [*levels, *(f"{one}/{two}" for one in levels for two in [*levels, "", "ann/a"])]
    logins = [(None, "a"), ("ann", "ann"), ("ann", "#"), ("a/ann", "%u"), ("+", "c"), ("bob smith", "d"), ("a", "ann/a")]

    def outcome(program):
        broker = start(program, "allow_anonymous true\nacl_file acl")
        clients = [broker.connect(), *(broker.connect(broker.port, user and (user,), client_id=id) for user, id in logins)]
        subscribe(clients[0], "#", "$x/#", "$end")
        for number, client in enumerate(clients[1:]):
            publish(client, [(name, number) for name in names])
        for client in clients[1:]:
            subscribe(client, "#", "$x/#", "$end")
        publish(clients[0], [(name, "") for name in [*names, "$end"]])
        until(lambda: all(("$end", "") in client.got for client in clients))
        return [client.got for client in clients]

    assert outcome("tidemark") == outcome("mosquitto")


@pytest.mark.parametrize("program", ["mosquitto", "tidemark"])
def test_the_passwords_of_mosquitto_passwd_log_in_over_websocket(start, tmp_path, program):
    (tmp_path / "passwd").touch()
    for kind in ["sha512", "sha512-pbkdf2"]:
        subprocess.check_call(["mosquitto_passwd", "-H", kind, "-b", "passwd", kind, "pä:ss word"], cwd=tmp_path)
    broker = start(program, "protocol websockets\nsocket_domain ipv4\npassword_file passwd")
    logins = [("sha512", "pä:ss word"), ("sha512-pbkdf2", "pä:ss word"), ("sha512", "pä"), ("sha512",), None]
    assert [bool(broker.connect(broker.port, login, transport="websockets")) for login in logins] == [1, 1, 0, 0, 0]


@pytest.mark.parametrize("program", ["mosquitto", "tidemark"])
@pytest.mark.parametrize("source", ["identity", "subject"])
def test_certificates_made_by_hand_log_in_unless_they_are_revoked(start, tmp_path, program, source):
    def openssl(line):
        subprocess.run(["openssl", *line.split()], cwd=tmp_path, check=True, capture_output=True)

    def context(name):
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.load_verify_locations(tmp_path / "ca.crt")
        if name:
            tls.load_cert_chain(tmp_path / f"{name}.crt", tmp_path / f"{name}.key")
        return tls

    new = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    for ca in ["ca", "twin"]:
        openssl(f"req -x509 {new} -subj /CN=Plant -keyout {ca}.key -out {ca}.crt")
    for name, ca in [("localhost", "ca"), ("pump", "ca"), ("stolen", "ca"), ("forged", "twin")]:
        openssl(f"req {new} -utf8 -subj /O=Müller,Söhne=1/CN={name}/emailAddress=a@b -keyout {name}.key -out request")
        openssl(f"x509 -req -in request -CA {ca}.crt -CAkey {ca}.key -CAcreateserial -out {name}.crt")
        (tmp_path / f"{name}.key").chmod(0o644)
    (tmp_path / "index").touch()
    (tmp_path / "ca.cnf").write_text("[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=9\n")
    for action in ["-revoke stolen.crt", "-gencrl -out crl"]:
        openssl(f"ca -config ca.cnf -cert ca.crt -keyfile ca.key {action}")
    subject = r"emailAddress=a@b,CN=pump,O=M\C3\BCller\,S\C3\B6hne=1"
    (tmp_path / "acl").write_text(f"pattern %u/#\nuser {subject}\ntopic pump/#\n")
    broker = start(
        program,
        "cafile ca.crt\ncertfile localhost.crt\nkeyfile localhost.key\ncrlfile crl\nrequire_certificate true\n"
        f"use_{source}_as_username true\nacl_file acl",
    )
    assert [bool(broker.connect(broker.port, tls=context(name))) for name in ["pump", "stolen", "forged", None]] == [1, 0, 0, 0]
    reader = subscribe(broker.connect(), "#")
    tls = "bridge_cafile ca.crt\nbridge_certfile pump.crt\nbridge_keyfile pump.key"
    site = start("tidemark", f"connection up\naddress localhost:{broker.port}\ntopic # out 1\n{tls}")
    publish(site.connect(), [("other/a", "denied"), ("pump/a", "1")])
    until(lambda: reader.got)
    assert reader.got == [("pump/a", "1")]


@pytest.mark.parametrize("version", ["mqttv31", "mqttv311", "mqttv50"])
@pytest.mark.parametrize("programs", [("mosquitto", "tidemark"), ("tidemark", "mosquitto")])
def test_a_bridge_loses_and_echoes_nothing_while_both_ends_are_killed(start, tmp_path, programs, version):
    saving = "persistence true\nautosave_interval 1\n"
    far = start(programs[1], saving)
    bridge = f"connection b\naddress 127.0.0.1:{far.open_port}\ntopic # both 1\nrestart_timeout 1\nclientid b\n"
    near = start(programs[0], f"{saving}{bridge}bridge_protocol_version {version}")
    tidemark, mosquitto = (near, far) if programs[0] == "tidemark" else (far, near)

    def log():
        return subprocess.check_output(["tidemark", "consume", "mqtt", "-b", tidemark.kafka], text=True).split()

    def send(broker, label, count=300):
        payloads = [f"{label}{number}" for number in range(count)]
        publish(broker.connect(), [(f"plant/{number % 7}", payload) for number, payload in enumerate(payloads)])
        return payloads

    def firsts(payloads, label):
        return list(dict.fromkeys(one for one in payloads if one.startswith(label)))

    state = subscribe(far.connect(), "$SYS/broker/connection/b/state")
    until(lambda: state.got and state.got[-1][1] == "1")
    # The retained message of each end shows that the bridge has subscribed there.
    readers = [subscribe(broker.connect(), "#") for broker in (mosquitto, tidemark)]
    for broker in (mosquitto, tidemark):
        publish(broker.connect(), [(broker.command[0], "retained")], retain=True)
    until(lambda: all(len(reader.got) >= 2 for reader in readers))
    calm = ["retained"] * 2 + send(tidemark, "t") + send(mosquitto, "m")
    until(lambda: all(len(reader.got) >= len(calm) for reader in readers))
    assert [sorted(payload for _, payload in reader.got) for reader in readers] == [sorted(calm)] * 2
    if near is mosquitto and version == "mqttv50":
        # Mosquitto 2.0 asks for a session that ends with the connection, so no broker keeps messages for it.
        return

    out = send(tidemark, "out", 1000)
    tidemark.kill()
    back = send(mosquitto, "back")
    tidemark.start()
    until(lambda: out[-1] in (payload for _, payload in readers[0].got) and back[-1] in log())
    assert firsts((payload for _, payload in readers[0].got), "out") == out
    assert firsts(log(), "back") == back

    # Mosquitto keeps only what it has saved, so it gets the time to save the session of its reader.
    reader = ["mosquitto_sub", "-p", str(mosquitto.open_port), "-t", "plant/#", "-q", "1", "-c", "-i", "saved-reader"]
    subprocess.check_call([*reader, "-E"])
    until(lambda: (tmp_path / "mosquitto.db").exists() and b"saved-reader" in (tmp_path / "mosquitto.db").read_bytes())
    mosquitto.kill()
    late = send(tidemark, "late")
    tidemark.kill()
    tidemark.start()
    mosquitto.start()
    with subprocess.Popen([*reader, "-W", "90"], stdout=subprocess.PIPE, text=True) as process:
        got = []
        for line in process.stdout:
            got.append(line.strip())
            if got[-1] == late[-1]:
                process.kill()
    assert firsts(got, "late") == late
    send(mosquitto, "end", 1)
    until(lambda: "end0" in log())
    assert [one for one in log() if one.startswith(("out", "late"))] == out + late
    assert [payload for _, payload in readers[0].got if payload.startswith("back")] == back


@pytest.mark.parametrize("programs", [("mosquitto", "tidemark"), ("tidemark", "mosquitto")])
def test_a_burst_at_qos_2_stays_within_the_limit_of_mosquitto(start, programs):
    far = start(programs[1])
    near = start(programs[0], f"connection b\naddress 127.0.0.1:{far.open_port}\ntopic # {'out' if programs[0] == 'tidemark' else 'in'} 2\ntry_private false")
    tidemark, mosquitto = (near, far) if programs[0] == "tidemark" else (far, near)
    reader = subscribe(mosquitto.connect(), "a")
    publish(tidemark.connect(), [("a", "first")], retain=True)
    until(lambda: reader.got)
    mosquitto.process.send_signal(signal.SIGSTOP)
    publish(tidemark.connect(), [("a", number) for number in range(100)], qos=2)
    mosquitto.process.send_signal(signal.SIGCONT)
    until(lambda: reader.got[-1][1] == "99")
    assert [int(payload) for _, payload in reader.got if payload != "first"] == list(range(100))
