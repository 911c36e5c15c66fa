//! Builds the manifest for a cluster that already runs: its id, its brokers and their settings.

use std::collections::BTreeMap;

use tidemark_client::{
    Admin,
    admin::{ConfigResource, ConfigSource},
    cluster::Broker,
};

use super::{Manifest, manifest::Hosts};
use crate::failure::Failure;

/// `hosts` names the brokers in the order of their ids. If it is empty, their advertised hosts are used.
pub(super) async fn manifest(admin: &Admin, hosts: &[Hosts], first_port: u16) -> Result<Manifest, Failure> {
    let cluster = admin.describe_cluster().await?;
    if let Some(broker) = admin.fenced_brokers().await?.first() {
        return Err(Failure::new(format!("broker {} is down, so its settings cannot be read", broker.id))
            .next("start it, or remove it with `tidemark cluster remove`"));
    }
    if !hosts.is_empty() && hosts.len() != cluster.brokers.len() {
        return Err(Failure::new(format!(
            "--node names {} of the cluster's {} brokers",
            hosts.len(),
            cluster.brokers.len()
        ))
        .next("give one --node per broker in the order of their ids, or none to use the advertised hosts"));
    }
    let mut manifest = Manifest { cluster_id: cluster.cluster_id, ..Manifest::default() };
    let mut all_settings = Vec::new();
    for broker in &cluster.brokers {
        let settings = settings(admin, broker).await?;
        manifest.reserved_ports.extend(settings.values().flatten().flat_map(|value| ports(value)));
        if let Some(Some(voters)) = settings.get("controller.quorum.voters") {
            manifest.voters.clone_from(voters);
        }
        all_settings.push(settings);
    }
    // The first port goes to the listener between brokers, which these brokers have already. Releasing it keeps the
    // client ports at their usual numbers.
    let reserved = manifest.reserved_ports.clone();
    manifest.reserved_ports.retain(|port| *port != first_port);
    for (index, (broker, settings)) in cluster.brokers.iter().zip(all_settings).enumerate() {
        let hosts = hosts.get(index).cloned().map_or_else(|| Hosts::parse(&broker.host), Ok).map_err(Failure::new)?;
        let mut node = manifest.plan_node(broker.id, hosts, first_port)?;
        node.current_settings = settings;
        let advertised = |name| {
            node.current("advertised.listeners")
                .split(',')
                .find_map(|entry| ports(entry.trim().strip_prefix(name)?).next())
        };
        let [ssl, sasl] = ["SSL://", "SASL_SSL://"].map(advertised);
        (node.ports.ssl, node.ports.sasl) = (ssl.unwrap_or(node.ports.ssl), sasl.unwrap_or(node.ports.sasl));
        manifest.nodes.push(node);
    }
    manifest.reserved_ports = reserved;
    Ok(manifest)
}

/// Returns the settings from a broker's file and flags, with defaults for those that the new file must state.
async fn settings(admin: &Admin, broker: &Broker) -> Result<BTreeMap<String, Option<String>>, Failure> {
    let mut settings = BTreeMap::new();
    for (_, entries) in admin.describe_configs(&[ConfigResource::Broker(Some(broker.id))]).await? {
        // The default of `tidemark.raft.tls` reveals whether the broker has a certificate for its peers.
        let configured = entries?
            .into_iter()
            .filter(|entry| entry.source == ConfigSource::StaticBroker || entry.name == "tidemark.raft.tls");
        settings.extend(configured.map(|entry| (entry.name, entry.value)));
    }
    let listeners = settings.get("listeners").cloned().flatten().unwrap_or_else(|| broker.address());
    let listener_name = listeners.split_once("://").map_or("PLAINTEXT", |(name, _)| name);
    for (key, default) in [
        ("node.id", broker.id.to_string()),
        ("advertised.listeners", format!("{listener_name}://{}", broker.address())),
        ("listeners", listeners),
        ("tidemark.http.listener", "127.0.0.1:8080".to_owned()),
    ] {
        settings.entry(key.to_owned()).or_default().get_or_insert(default);
    }
    // The broker reports these settings under several keys. Only the one that takes precedence is kept.
    for (key, synonym) in [
        ("node.id", "broker.id"),
        ("log.retention.ms", "log.retention.minutes"),
        ("log.retention.ms", "log.retention.hours"),
        ("log.roll.ms", "log.roll.hours"),
    ] {
        if settings.contains_key(key) {
            settings.remove(synonym);
        }
    }
    Ok(settings)
}

/// Finds the ports in a list of addresses.
fn ports(value: &str) -> impl Iterator<Item = u16> {
    value.split(',').filter_map(|address| address.trim().rsplit_once(':')?.1.parse().ok())
}
