//! The text of the generated `server.properties` and `client.properties`. `migration` has that for a running broker.

use std::path::Path;

use super::{ADMIN, Manifest, Node, Ports, migration};
use crate::address::{is_loopback, join};

pub(super) const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// Builds a broker's settings. `dir` is the path of its folder on its own machine.
pub(super) fn server(manifest: &Manifest, node: &Node, dir: &Path) -> String {
    let dir = escape(&dir.to_string_lossy());
    if node.current_settings.values.is_empty() {
        new_server(manifest, node, &dir)
    } else {
        migration::server(node, &dir)
    }
}

fn new_server(manifest: &Manifest, node: &Node, dir: &str) -> String {
    let (id, voters) = (node.id, &manifest.voters);
    let shares_machine = manifest.nodes.iter().any(|other| other.id != id && other.runs_on(node.host()));
    let data = if shares_machine { format!("tidemark-data-{id}") } else { "tidemark-data".to_owned() };
    let replicas = if manifest.nodes.len() >= 3 { 3 } else { 1 };
    format!(
        "node.id={id}
log.dirs={data}
default.replication.factor={replicas}

{clients}
# HTTP clients log in with a password or a certificate.
tidemark.http.listener=https://{https}
listener.name.http.ssl.client.auth=requested

# Everything that no ACL allows is denied, except to super users.
{AUTHORIZER}
super.users=User:CN={ADMIN}

{peers}tidemark.raft.tls=required
tidemark.raft.listener={raft}
tidemark.raft.advertised={raft_advertised}
controller.quorum.voters={voters}
",
        clients = client_listeners(node, dir, "", ""),
        peers = peer_certificates(dir),
        https = bind(node, node.ports.https),
        raft = bind(node, node.ports.raft),
        raft_advertised = node.address(node.ports.raft),
    )
}

pub(super) fn client_listeners(node: &Node, dir: &str, other_listeners: &str, other_advertised: &str) -> String {
    let [ssl, sasl] = [node.ports.ssl, node.ports.sasl].map(|port| bind(node, port));
    let [ssl_advertised, sasl_advertised] = [node.ports.ssl, node.ports.sasl].map(|port| node.address(port));
    format!(
        "# Kafka clients log in with a certificate on SSL, and with a password on SASL_SSL.
listeners={other_listeners}SSL://{ssl},SASL_SSL://{sasl}
advertised.listeners={other_advertised}SSL://{ssl_advertised},SASL_SSL://{sasl_advertised}
listener.name.ssl.ssl.client.auth=required
listener.name.sasl_ssl.sasl.enabled.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256,PLAIN
ssl.keystore.location={dir}/server.pem
ssl.truststore.location={dir}/ca.pem
"
    )
}

pub(super) fn peer_certificates(dir: &str) -> String {
    format!(
        "# Brokers authenticate each other with certificates from a separate CA.
listener.name.raft.ssl.keystore.location={dir}/peer.pem
listener.name.raft.ssl.truststore.location={dir}/peer-ca.pem
"
    )
}

/// Returns the address to listen on. The advertised host may belong to a router, so it is used only for loopback.
fn bind(node: &Node, port: u16) -> String {
    let host = match node.host() {
        "localhost" => "127.0.0.1",
        host if is_loopback(host) => host,
        host if host.contains(':') => "::",
        _ => "0.0.0.0",
    };
    join(host, port)
}

pub(super) fn certificate_client(manifest: &Manifest, name: &str, dir: &Path) -> String {
    let (dir, bootstrap) = (escape(&dir.to_string_lossy()), bootstrap(manifest, |ports| ports.ssl));
    format!(
        "# Logs in as User:CN={name}.
bootstrap.servers={bootstrap}
security.protocol=SSL
ssl.truststore.type=PEM
ssl.truststore.location={dir}/ca.pem
ssl.keystore.type=PEM
ssl.keystore.location={dir}/client.pem
"
    )
}

pub(super) fn password_client(manifest: &Manifest, dir: &Path) -> String {
    let (dir, bootstrap) = (escape(&dir.to_string_lossy()), bootstrap(manifest, |ports| ports.sasl));
    format!(
        r#"# For a user from `tidemark user create`: copy this file and complete the last line.
bootstrap.servers={bootstrap}
security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location={dir}/ca.pem
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="NAME" password="PASSWORD";
"#
    )
}

fn bootstrap(manifest: &Manifest, port: fn(Ports) -> u16) -> String {
    manifest.nodes.iter().filter_map(|node| node.listener(port(node.ports))).collect::<Vec<_>>().join(",")
}

/// Escapes a value for a properties file. Java reads these files as Latin-1, so the result is ASCII.
pub(super) fn escape(value: &str) -> String {
    let unit = |unit| match u8::try_from(unit) {
        Ok(b'\\') => r"\\".to_owned(),
        Ok(byte @ b' '..=b'~') => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    value.encode_utf16().map(unit).collect()
}
