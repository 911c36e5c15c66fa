//! Builds the manifest for a cluster that already runs: its id, its brokers and their settings.

use tidemark_client::{Admin, ClientConfig, admin::ConfigResource, cluster::Broker};

use super::{
    Manifest, Node, aliases,
    current::CurrentSettings,
    manifest::{Hosts, NO_PORT},
};
use crate::failure::Failure;

/// `hosts` names the brokers in the order of their ids. If it is empty, their current names are used. Also returns the
/// warnings for the user.
pub async fn manifest(
    (admin, config): (&Admin, &ClientConfig),
    hosts: &[Hosts],
    first_port: u16,
) -> Result<(Manifest, Vec<String>), Failure> {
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
    let (mut all_settings, mut warnings) = (Vec::new(), Vec::new());
    for broker in &cluster.brokers {
        let settings = settings(admin, broker).await?;
        manifest.reserved_ports.extend(settings.values.values().flatten().flat_map(|value| ports(value)));
        if let Some(Some(voters)) = settings.values.get("controller.quorum.voters") {
            manifest.voters.clone_from(voters);
        }
        all_settings.push(settings);
    }
    // The first port goes to the listener between brokers, which these brokers have already. Releasing it keeps the
    // client ports at their usual numbers.
    let reserved = manifest.reserved_ports.clone();
    manifest.reserved_ports.retain(|port| *port != first_port);
    let protocol = match (config.security().uses_tls(), config.security().login()) {
        (true, None) => "SSL",
        (true, Some(_)) => "SASL_SSL",
        (false, _) => "",
    };
    for (index, (broker, settings)) in cluster.brokers.iter().zip(all_settings).enumerate() {
        let names = aliases::hosts(config, (broker, &settings), hosts.get(index), &mut warnings).await?;
        let mut node = Node { current_settings: settings, ..manifest.plan_node(broker.id, names, first_port)? };
        if node.current_settings.has_security() {
            use_current_ports(&mut node, (broker, protocol), hosts.is_empty());
        }
        manifest.nodes.push(node);
    }
    manifest.reserved_ports = reserved;
    for address in &config.bootstrap {
        let Ok(Hosts(used)) = Hosts::parse(address.rsplit_once(':').map_or(address, |(host, _)| host)) else {
            continue;
        };
        match &mut manifest.nodes[..] {
            nodes if nodes.iter().any(|node| node.hosts.contains(&used[0])) => {}
            [only] if hosts.is_empty() => only.hosts.extend(used),
            _ => warnings.push(format!("no certificate has the name {} of --bootstrap; add it with --node", used[0])),
        }
    }
    Ok((manifest, warnings))
}

/// Points the client files to the listeners that the broker has, because it gets no new ones.
fn use_current_ports(node: &mut Node, (broker, protocol): (&Broker, &str), may_choose_host: bool) {
    let mut endpoints = node.current_settings.endpoints();
    // Of the ports that the system has chosen, only the one in use is known.
    for listener in endpoints.iter_mut().filter(|listener| listener.port == 0 && listener.protocol == protocol) {
        listener.port = broker.port.try_into().unwrap_or(NO_PORT);
    }
    endpoints.sort_by_key(|listener| !listener.host.eq_ignore_ascii_case(&broker.host));
    let [ssl, sasl] = ["SSL", "SASL_SSL"].map(|name| endpoints.iter().find(|listener| listener.protocol == name));
    [node.ports.ssl, node.ports.sasl] = [ssl, sasl].map(|listener| listener.map_or(NO_PORT, |own| own.port));
    if let Some(listener) = ssl.or(sasl).filter(|_| may_choose_host) {
        node.hosts.sort_by_key(|host| !host.eq_ignore_ascii_case(&listener.host));
    }
}

/// Returns the settings from a broker's file and flags, with defaults for those that the new file must state.
async fn settings(admin: &Admin, broker: &Broker) -> Result<CurrentSettings, Failure> {
    let mut settings = CurrentSettings { values: admin.describe_static_configs(broker.id).await?, is_complete: false };
    for (_, entries) in admin.describe_configs(&[ConfigResource::Broker(Some(broker.id))]).await? {
        for entry in entries? {
            // This setting is as old as the complete report.
            settings.is_complete |= entry.name == "tidemark.mirror.mode";
            // The default of `tidemark.raft.tls` reveals whether the broker has a certificate for its peers.
            if entry.name == "tidemark.raft.tls" && entry.value.is_some() {
                settings.values.entry(entry.name).or_insert(entry.value);
            }
        }
    }
    let is_single = settings.listeners().iter().filter(|listener| !listener.is_controller).count() <= 1;
    let defaults = [
        ("node.id", Some(broker.id.to_string())),
        ("listeners", Some("127.0.0.1:9092".to_owned())),
        ("advertised.listeners", is_single.then(|| broker.address())),
        ("tidemark.http.listener", Some("127.0.0.1:8080".to_owned())),
    ];
    for (key, default) in defaults.into_iter().filter(|(_, default)| default.is_some()) {
        settings.values.entry(key.to_owned()).or_insert(default);
    }
    // The broker reports these settings under several keys. Only the one that takes precedence is kept.
    for (key, synonym) in [
        ("node.id", "broker.id"),
        ("log.retention.ms", "log.retention.minutes"),
        ("log.retention.ms", "log.retention.hours"),
        ("log.roll.ms", "log.roll.hours"),
    ] {
        if settings.values.contains_key(key) {
            settings.values.remove(synonym);
        }
    }
    Ok(settings)
}

/// Finds the ports in a list of addresses.
fn ports(value: &str) -> impl Iterator<Item = u16> {
    value.split(',').filter_map(|address| address.trim().trim_end_matches('/').rsplit_once(':')?.1.parse().ok())
}
