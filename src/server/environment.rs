//! `--env`: reads settings from variables, as the images of Apache Kafka, Confluent and Bitnami do.

use std::{collections::BTreeMap, path::Path};

use crate::{assembly::Settings, failure::Failure};

/// What those images pass to the JVM or use in their scripts.
const FOR_JAVA: [&str; 10] =
    ["JMX", "LOG4J", "TOOLS_LOG4J", "GC_LOG", "DEBUG", "HOME", "VERSION", "URL", "ENABLE_KRAFT", "MOUNTED_CONF_DIR"];
/// The variables of Tidemark's own flags.
const OF_FLAGS: [&str; 6] = ["BOOTSTRAP", "CLIENT_CONFIG", "CONTAINER", "JOIN", "LOG", "SCHEMA_REGISTRY"];
const SECRETS: &str = "/etc/kafka/secrets";

/// Returns the setting that a variable stands for.
fn key_of(name: &str, value: &str) -> Option<String> {
    // Kubernetes and Docker's links describe a service with the name kafka in such variables.
    let is_of_service = value.starts_with("tcp://")
        || ["_SERVICE_HOST", "_SERVICE_PORT", "_TCP_ADDR", "_TCP_PORT", "_TCP_PROTO"]
            .iter()
            .any(|part| name.contains(part));
    let words = match name.split_once('_').filter(|_| !is_of_service)? {
        ("CLUSTER", "ID") | ("KAFKA", "KRAFT_CLUSTER_ID") => "CLUSTER_ID",
        ("KAFKA", rest) if rest.ends_with("OPTS") || FOR_JAVA.iter().any(|start| rest.starts_with(start)) => {
            return None;
        }
        ("KAFKA", rest) => rest.strip_prefix("CFG_").unwrap_or(rest),
        ("TIDEMARK", rest) if !OF_FLAGS.contains(&rest) && !rest.starts_with("TEST_") => name,
        _ => return None,
    };
    Some(words.to_lowercase().replace('_', ".").replace("...", "-").replace("..", "_"))
}

/// Those images name stores, and the files with their passwords, relative to one directory.
fn with_secret(key: &str, value: &str) -> std::io::Result<(String, String)> {
    let path = Path::new(SECRETS).join(value);
    Ok(match key.rsplit_once('.') {
        Some((store @ ("ssl.keystore" | "ssl.truststore"), "filename")) => {
            (format!("{store}.location"), path.display().to_string())
        }
        Some((store @ ("ssl.keystore" | "ssl.truststore" | "ssl.key"), "credentials")) => (
            format!("{store}.password"),
            std::fs::read_to_string(path)?.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']).to_owned(),
        ),
        _ => (key.to_owned(), value.to_owned()),
    })
}

pub(super) fn read(settings: &mut Settings) -> Result<(), Failure> {
    let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
    let (variables, mut taken): (BTreeMap<_, _>, _) =
        (std::env::vars_os().map(|(name, value)| (text(name), text(value))).collect(), Vec::new());
    for (name, value) in &variables {
        if let Some(key) = key_of(name, value).filter(|_| !value.trim().is_empty()) {
            let (key, value) = with_secret(&key, value.trim())
                .map_err(|cause| Failure::new(format!("{name} names no readable file in {SECRETS}: {cause}")))?;
            settings.set_from(name, &key, &value);
            taken.push(key);
        } else if name.starts_with("KAFKA_") && value.contains("java.security.auth.login.config") {
            tracing::warn!(
                "the JAAS file in {name} is not read; set KAFKA_LISTENER_NAME_<NAME>_<MECHANISM>_SASL_JAAS_CONFIG instead"
            );
        }
    }
    tracing::info!(keys = taken.join(","), "these settings come from the environment");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_becomes_a_key_unless_it_is_for_java_a_flag_or_a_service() {
        for (name, key) in [
            ("KAFKA_NODE_ID", "node.id"),
            ("KAFKA_CFG_LOG_DIRS", "log.dirs"),
            ("KAFKA_LISTENER_NAME_A__B_SCRAM___SHA___256_X", "listener.name.a_b.scram-sha-256.x"),
            ("TIDEMARK_JOIN_PROXY", "tidemark.join.proxy"),
            ("CLUSTER_ID", "cluster.id"),
        ] {
            assert_eq!(key_of(name, "1").as_deref(), Some(key));
        }
        for name in [
            "KAFKA_HEAP_OPTS",
            "KAFKA_JMX_PORT",
            "KAFKA_SERVICE_HOST",
            "TIDEMARK_PORT_9092_TCP_ADDR",
            "TIDEMARK_JOIN",
            "PATH",
        ] {
            assert_eq!(key_of(name, "1"), None, "{name}");
        }
        assert_eq!(key_of("KAFKA_PORT", "tcp://10.0.0.1:9092"), None);
    }
}
