//! The `client.properties` file that `--client-config` names. The client library interprets its keys.

use tidemark_client::ClientConfig;
use tidemark_properties::Property;
use tidemark_server::config::fill_placeholders;

use crate::address;

/// The settings of a client file. The default is that of a command without a file.
#[derive(Debug, Clone)]
pub struct ClientFile(Box<ClientConfig>);

impl Default for ClientFile {
    fn default() -> Self {
        Self(Box::new(ClientConfig { client_id: "tidemark-cli".to_owned(), ..ClientConfig::new::<String>([]) }))
    }
}

impl ClientFile {
    /// Reads the file and the certificates that it names. An empty path, as from an empty variable, means no file.
    /// The error does not repeat the path, because clap prints it.
    pub fn read(path: &str) -> Result<Self, String> {
        if path.is_empty() {
            return Ok(Self::default());
        }
        let properties = read_properties(path)?;
        let pairs = properties.iter().map(|property| (&property.key, &property.value));
        let mut config = Self::default().config().with_properties(pairs).map_err(|error| {
            match properties.iter().rfind(|property| property.key.eq_ignore_ascii_case(&error.key)) {
                Some(property) => format!("line {}: {error}", property.line),
                None => error.to_string(),
            }
        })?;
        for address in &mut config.bootstrap {
            *address = address::with_port(address).map_err(|cause| format!("bootstrap.servers: {cause}"))?;
        }
        Ok(Self(Box::new(config)))
    }

    /// Returns the addresses in `bootstrap.servers`, if any.
    pub fn bootstrap(&self) -> &[String] {
        &self.0.bootstrap
    }

    pub fn config(&self) -> ClientConfig {
        (*self.0).clone()
    }
}

/// Reads a client file and fills in its placeholders, without interpreting its keys.
pub(crate) fn read_properties(path: &str) -> Result<Vec<Property>, String> {
    #[allow(clippy::disallowed_methods, reason = "this is the user's file, not a broker's data")]
    let bytes = std::fs::read(path).map_err(|cause| format!("cannot read the file: {cause}"))?;
    if bytes.starts_with(b"-----BEGIN") || matches!(bytes[..], [0x30, 0x80..=0x84, ..] | [0xfe, 0xed, 0xfe, 0xed, ..]) {
        return Err("this is a PEM file or a keystore; name the client.properties that refers to it".to_owned());
    }
    let mut properties = tidemark_properties::parse(&bytes).map_err(|cause| cause.to_string())?;
    let (filled, errors) =
        fill_placeholders(&properties.iter().map(|own| (own.key.clone(), own.value.clone())).collect());
    for property in &mut properties {
        // A file may be shared with a Java program, whose own keys may have placeholders of other providers.
        let is_used =
            ["bootstrap.", "security.", "sasl.", "ssl."].iter().any(|family| property.key.starts_with(family));
        if let Some(error) = errors.iter().find(|error| is_used && error.key() == property.key) {
            return Err(format!("line {}: {error}", property.line));
        }
        property.value.clone_from(&filled[&property.key]);
    }
    Ok(properties)
}
