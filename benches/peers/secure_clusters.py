"""Three brokers of Tidemark or of Apache Kafka, with TLS on every port, logins by SCRAM, and ACLs that deny the rest."""

from pathlib import Path

from processes import Processes, output, succeeds, until

HOSTS = {1: "127.0.0.11", 2: "127.0.0.12", 3: "127.0.0.13"}
BOOTSTRAP = f"{HOSTS[1]}:9095"
USER = "application"
PASSWORD = "a password for the benchmark"
KAFKA = str(Path(__file__).resolve().parents[2] / "tests/kafka/kafka.sh")
# These are the options of kafka-server-start.sh.
KAFKA_JVM = (
    "-Xms1G -Xmx1G -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 "
    "-XX:+ExplicitGCInvokesConcurrent -XX:MaxInlineLevel=15"
)


def create_certificates(program: str, folder: Path) -> None:
    output(program, "cert", "init", folder, *(f"--node={host}" for host in HOSTS.values()))


def login(certificates: Path, user: str = USER) -> dict[str, str]:
    """Returns the settings of librdkafka."""
    return {
        "bootstrap.servers": BOOTSTRAP,
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": str(certificates / "ca.pem"),
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": user,
        "sasl.password": PASSWORD,
    }


def start_tidemark(processes: Processes, certificates: Path, program: str) -> dict[str, str]:
    """Uses the files of `tidemark cert init` as they are. Returns the login of a user who may manage the cluster."""
    for broker, host in HOSTS.items():
        settings = [f"--config={certificates / host / 'server.properties'}", f"--data={broker}"]
        processes.spawn(str(broker), program, "server", *settings)
    admin = f"--client-config={certificates / 'admin/client.properties'}"
    until("the cluster is healthy", lambda: succeeds(program, "cluster", "status", "--check", admin))
    return {
        "bootstrap.servers": f"{HOSTS[1]}:9094",
        "security.protocol": "SSL",
        "ssl.ca.location": str(certificates / "ca.pem"),
        "ssl.certificate.location": str(certificates / "admin/client.pem"),
        "ssl.key.location": str(certificates / "admin/client.pem"),
    }


def start_kafka(processes: Processes, certificates: Path) -> dict[str, str]:
    """Uses the same certificates. Returns the login of a user who may manage the cluster."""
    for broker, host in HOSTS.items():
        own = certificates / host
        listeners = f"PEERS://{host}:9094,SASL_SSL://{host}:9095"
        settings = {
            "controller.quorum.voters": ",".join(f"{voter}@{address}:9093" for voter, address in HOSTS.items()),
            "listeners": f"{listeners},CONTROLLER://{host}:9093",
            "advertised.listeners": listeners,
            "inter.broker.listener.name": "PEERS",
            "listener.security.protocol.map": "PEERS:SSL,CONTROLLER:SSL,SASL_SSL:SASL_SSL",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": own / "peer.pem",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": own / "peer-ca.pem",
            "ssl.client.auth": "required",
            # The certificates for brokers name a broker, and not its address.
            "ssl.endpoint.identification.algorithm": "",
            "listener.name.sasl_ssl.ssl.keystore.location": own / "server.pem",
            "sasl.enabled.mechanisms": "SCRAM-SHA-512",
            "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": (
                "org.apache.kafka.common.security.scram.ScramLoginModule required;"
            ),
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": ";".join(["User:admin", *(f"User:CN=node-{peer}" for peer in HOSTS)]),
            "log.dirs": processes.folder / str(broker),
        }
        file = processes.folder / f"{broker}.properties"
        usual = output("bash", KAFKA, "config", str(broker), "3")
        file.write_text(usual + "".join(f"{key}={value}\n" for key, value in settings.items()))
        admin = f'SCRAM-SHA-512=[name=admin,password="{PASSWORD}"]'
        output("bash", KAFKA, "kafka-storage", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c", file, "-S", admin)
    for broker in HOSTS:
        file = processes.folder / f"{broker}.properties"
        processes.spawn(str(broker), "bash", KAFKA, "class", "kafka.Kafka", file, environment={"JAVA_HEAP": KAFKA_JVM})
    return login(certificates, "admin")
