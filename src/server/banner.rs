//! The message printed when the broker is ready. Scripts read the line that starts with `listening`.

use std::{
    fmt,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use serde_json::{Value, json};
use tidemark_server::config::Config;

/// The broker's addresses, data directory and startup time.
#[derive(Debug)]
pub(super) struct Banner {
    /// The first listener.
    pub kafka: SocketAddr,
    /// All listeners by name. Empty if there is only the default one.
    pub listeners: Vec<(String, SocketAddr)>,
    /// Whether clients of the first listener need TLS or SASL settings.
    pub needs_client_config: bool,
    pub is_https: bool,
    pub http: Option<SocketAddr>,
    /// The port for edges.
    pub edges: Option<SocketAddr>,
    pub optional_ports: Vec<(&'static str, SocketAddr)>,
    pub data: PathBuf,
    pub node_id: i32,
    pub took: Duration,
}

impl Banner {
    /// `kafka` holds the bound address of each configured listener.
    pub(super) fn new(config: &Config, kafka: &[SocketAddr], http: Option<SocketAddr>, took: Duration) -> Self {
        let security = &config.security;
        let named = security.listeners.iter().map(|listener| listener.name.clone()).zip(kafka.iter().copied());
        Self {
            kafka: kafka[0],
            listeners: if security.has_only_default_listener() { Vec::new() } else { named.collect() },
            needs_client_config: !security.listeners[0].security.is_plaintext(),
            is_https: security.http.tls.is_some(),
            http,
            edges: None,
            optional_ports: Vec::new(),
            data: std::path::absolute(&config.storage.dir).unwrap_or_else(|_| config.storage.dir.clone()),
            node_id: config.storage.node_id,
            took,
        }
    }

    /// Returns the banner for `--json`.
    pub(super) fn object(&self) -> Value {
        let mut object = json!({
            "node": self.node_id,
            "kafka": self.kafka.to_string(),
            "http": self.http.map(|http| http.to_string()),
            "data": self.data.to_string_lossy(),
            "ready_ms": self.took.as_secs_f64() * 1000.0,
        });
        if let Some(edges) = self.edges {
            object["edges"] = edges.to_string().into();
        }
        // The first port of each kind is written last.
        for (name, address) in self.optional_ports.iter().rev() {
            object[name.replace('-', "_")] = address.to_string().into();
        }
        for (name, address) in &self.listeners {
            object["listeners"][name] = address.to_string().into();
        }
        object
    }
}

impl fmt::Display for Banner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kafka, http, data, node_id, took, .. } = self;
        let version = env!("CARGO_PKG_VERSION");
        let ms = took.as_secs_f64() * 1000.0;
        writeln!(f, "tidemark {version}, node {node_id}: ready in {ms:.1} ms, data in {}", data.display())?;
        if !self.listeners.is_empty() {
            let listeners: Vec<String> =
                self.listeners.iter().map(|(name, address)| format!("{name}={address}")).collect();
            writeln!(f, "listeners {}", listeners.join(" "))?;
        }
        if let Some(edges) = self.edges {
            writeln!(f, "edges connect to {edges}; `tidemark edge invite NAME` prints a token for one")?;
        }
        write!(f, "listening kafka={kafka}")?;
        for (name, address) in http.map(|http| ("http", http)).iter().chain(&self.optional_ports) {
            write!(f, " {name}={address}")?;
        }
        writeln!(f)?;
        if let Some(http) = http {
            writeln!(f, "the console is at {}://{}/", if self.is_https { "https" } else { "http" }, reachable(*http))?;
        }
        let near = reachable(*kafka);
        let bootstrap = if self.needs_client_config {
            " --client-config client.properties".to_owned()
        } else if near.to_string() == "127.0.0.1:9092" {
            String::new()
        } else {
            format!(" --bootstrap {near}")
        };
        if cfg!(debug_assertions) {
            writeln!(f, "this build is not optimised; `cargo run --release -- server` builds and runs the fast one")?;
        }
        writeln!(f, "try in another terminal:")?;
        writeln!(f, "  echo hello | tidemark produce greetings{bootstrap}")?;
        writeln!(f, "  tidemark consume greetings{bootstrap} --from -1h --json")?;
        if let Some(http) = http.filter(|_| !self.is_https) {
            let http = reachable(http);
            writeln!(
                f,
                "  curl -H 'Content-Type: application/json' -d '{{\"t\":21.5}}' http://{http}/v1/streams/sensors/records"
            )?;
            writeln!(f, "  curl 'http://{http}/v1/streams/sensors/partitions/0/records?offset=0'")?;
        }
        Ok(())
    }
}

/// Replaces a wildcard address with loopback.
fn reachable(mut address: SocketAddr) -> SocketAddr {
    // Both wildcards accept IPv4, and a container may lack ::1.
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    address
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_for_programs_is_stable() {
        let mut banner = Banner {
            kafka: "0.0.0.0:19092".parse().unwrap(),
            http: Some("127.0.0.1:8080".parse().unwrap()),
            listeners: Vec::new(),
            needs_client_config: false,
            is_https: false,
            edges: None,
            optional_ports: Vec::new(),
            data: "d".into(),
            node_id: 1,
            took: Duration::from_micros(7_340),
        };
        let text = banner.to_string();
        assert!(text.contains("\nlistening kafka=0.0.0.0:19092 http=127.0.0.1:8080\n"), "{text}");
        assert!(text.contains("--bootstrap 127.0.0.1:19092") && text.contains("7.3 ms"), "{text}");
        assert!(text.contains("console is at http://127.0.0.1:8080/\n"), "{text}");
        assert_eq!(text.contains("cargo run --release -- server"), cfg!(debug_assertions), "{text}");
        banner.http = None;
        let text = banner.to_string();
        assert!(text.contains("\nlistening kafka=0.0.0.0:19092\n") && !text.contains("curl"), "{text}");
    }
}
