//! Finds the host names for the new certificate of a running broker, so that no client loses the name that it uses.

use std::net::IpAddr;

use tidemark_client::{ClientConfig, cluster::Broker};
use tokio::time::timeout;
use x509_parser::{certificate::X509Certificate, extensions::GeneralName, parse_x509_certificate};

use super::{current::CurrentSettings, manifest::Hosts};
use crate::failure::Failure;

/// Returns the names that `--node` gives, or else all that the broker is known by. `warnings` gets those that the new
/// certificate may lack.
pub(super) async fn hosts(
    config: &ClientConfig,
    (broker, settings): (&Broker, &CurrentSettings),
    given: Option<&Hosts>,
    warnings: &mut Vec<String>,
) -> Result<Hosts, Failure> {
    let mut known = given.cloned().map_or_else(|| Hosts::parse(&broker.host), Ok).map_err(Failure::new)?;
    let given_count = known.0.len();
    let endpoints = settings.endpoints();
    for host in endpoints.iter().map(|listener| &listener.host).chain([&broker.host]) {
        Hosts::parse(host).iter().flat_map(|hosts| &hosts.0).for_each(|host| known.add(host));
    }
    let certified = certified(config, broker).await?;
    certified.iter().flatten().for_each(|host| known.add(host));
    let id = broker.id;
    if given.is_some() {
        let left_out = known.0.split_off(given_count).join(", ");
        if !left_out.is_empty() {
            warnings.push(format!("broker {id} is also known as {left_out}, which its --node does not name"));
        }
    } else if certified.is_none() && settings.values.keys().any(|key| is_keystore(key)) && settings.has_security() {
        warnings.push(format!(
            "the names in the current certificate of broker {id} cannot be read without TLS; connect to a TLS port, or \
             name them with --node"
        ));
    } else if let Some(key) = settings.values.keys().find(|key| is_keystore(key) && key.starts_with("listener.name."))
        && settings.has_security()
    {
        warnings.push(format!("broker {id} has {key}; compare the names in that certificate with the new ones"));
    }
    Ok(known)
}

/// Recognizes the keystore of a port for clients.
fn is_keystore(key: &str) -> bool {
    let endings = ["ssl.keystore.location", "ssl.keystore.certificate.chain", "ssl.certificate.location"];
    endings.iter().any(|ending| key.ends_with(ending)) && !key.starts_with("listener.name.raft.")
}

/// Returns the names in the broker's verified certificate, or `None` if the client does not use TLS.
async fn certified(config: &ClientConfig, broker: &Broker) -> Result<Option<Vec<String>>, Failure> {
    let address = broker.address();
    let read = timeout(config.connect_timeout, config.security().server_certificate(&config.connector, &address));
    let der = read.await.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(|cause| {
        Failure::new(format!("cannot read the certificate of broker {} at {address}: {cause}", broker.id))
    })?;
    let names = |der: Vec<u8>| parse_x509_certificate(&der).map(|(_, own)| hosts_of(&own)).unwrap_or_default();
    // A name for connections between brokers must never come from the CA for clients.
    Ok(der.map(|der| names(der).into_iter().filter(|name| !name.ends_with(".tidemark.internal")).collect()))
}

/// Returns the DNS names and IP addresses among the subject alternative names.
pub fn hosts_of(certificate: &X509Certificate<'_>) -> Vec<String> {
    let names = certificate.subject_alternative_name().ok().flatten();
    names.iter().flat_map(|names| &names.value.general_names).filter_map(host).collect()
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(&[a, b, c, d]) => Some(IpAddr::from([a, b, c, d]).to_string()),
        GeneralName::IPAddress(bytes) => Some(IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_string()),
        _ => None,
    }
}
