//! The settings of a client. Producers, readers and consumers have additional settings of their own.

use std::{sync::Arc, time::Duration};

use tidemark_system::Environment;

use crate::{
    connector::Connector,
    hidden_bytes::HiddenBytes,
    retry::RetryConfig,
    security::{Login, Properties, Security, SettingError},
};

/// Settings of a [`Client`](crate::Client). Start from [`ClientConfig::new`] and change fields.
#[derive(Debug, Clone)]
pub struct ClientConfig {
    /// The `host:port` of the bootstrap brokers. One reachable broker is enough.
    pub bootstrap: Vec<String>,
    /// Sent with every request; brokers log it and count quotas by it.
    pub client_id: String,
    /// The timeout for connecting, and the longest time without progress until the login is done. Default 10 s.
    pub connect_timeout: Duration,
    /// How long a request may wait while no byte of it is sent and no byte of a response arrives. The connection is
    /// then closed. Default 30 s.
    pub request_timeout: Duration,
    /// The most bytes one response may have; memory grows only as they arrive. Default 100 MiB.
    pub response_bytes_max: usize,
    /// The limit on requests in flight per connection. Default 64.
    pub in_flight_max: usize,
    /// Metadata older than this is refreshed when it is next used. Default 5 min.
    pub metadata_age_max: Duration,
    /// How long an unknown topic is retried, because a new topic does not reach all brokers at once. Default 1 s.
    pub unknown_topic_wait: Duration,
    /// The backoff and the timeout of retries.
    pub retry: RetryConfig,
    /// How streams are opened. The default is TCP. The connector also holds the [`Security`], so assign it before you
    /// call [`Self::with_properties`], [`Self::with_security`] or [`Self::with_login`].
    pub connector: Connector,
}

impl ClientConfig {
    /// Defaults, for a cluster that is reached at these addresses.
    pub fn new<A: Into<String>>(bootstrap: impl IntoIterator<Item = A>) -> Self {
        Self {
            bootstrap: bootstrap.into_iter().map(Into::into).collect(),
            client_id: "tidemark".to_owned(),
            connect_timeout: Duration::from_secs(10),
            request_timeout: Duration::from_secs(30),
            response_bytes_max: 100 * 1024 * 1024,
            in_flight_max: 64,
            metadata_age_max: Duration::from_secs(300),
            unknown_topic_wait: Duration::from_secs(1),
            retry: RetryConfig::default(),
            connector: Connector::default(),
        }
    }

    /// Applies the settings of a Kafka `client.properties`: `client.id`, `request.timeout.ms`, those that
    /// [`Security::from_properties`] reads, and `bootstrap.servers` if no address is set yet. Other keys are ignored.
    ///
    /// ```no_run
    /// # use tidemark_client::{ClientConfig, Login, wire::scram::Mechanism};
    /// # let password = "";
    /// let config = ClientConfig::new(["a.example:9095"])
    ///     .with_properties([("security.protocol", "SSL"), ("ssl.truststore.location", "ca.pem")])?
    ///     .with_login(Login::scram(Mechanism::Sha512, "alice", password));
    /// # Ok::<(), tidemark_client::SettingError>(())
    /// ```
    ///
    /// # Errors
    /// A setting is invalid or missing, or its file cannot be used.
    pub fn with_properties(
        mut self,
        pairs: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
    ) -> Result<Self, SettingError> {
        let properties = Properties::new(pairs);
        if self.bootstrap.is_empty() {
            // Kafka's clients ignore a listener name in front of an address.
            let addresses = properties.list("bootstrap.servers").into_iter().flatten();
            self.bootstrap = addresses.filter_map(|address| address.rsplit("://").next()).map(str::to_owned).collect();
        }
        if let Some(client_id) = properties.get("client.id") {
            client_id.clone_into(&mut self.client_id);
        }
        if let Some(timeout) = properties.get("request.timeout.ms") {
            let Ok(milliseconds @ 1..) = timeout.parse() else {
                return Err(SettingError::new("request.timeout.ms", "the value must be a positive whole number"));
            };
            self.request_timeout = Duration::from_millis(milliseconds);
        }
        Ok(self.with_security(Security::read(&properties)?))
    }

    /// Replaces the TLS settings and the login.
    #[must_use]
    pub fn with_security(mut self, security: Security) -> Self {
        self.connector.security = security;
        self
    }

    /// Replaces the login and keeps the TLS settings.
    #[must_use]
    pub fn with_login(mut self, login: Login) -> Self {
        self.connector.security.login = Some(login);
        self
    }

    /// Prepares for a link that may be slow and may buffer whole requests, as modems and tunnels do. A request then
    /// also gets the time that its size needs: at the speed of earlier requests, or at first one `request_timeout` for
    /// each 128 KiB. A timeout doubles that time. Clones share the estimate, which belongs to the connector, so assign
    /// `connector` and `request_timeout` first.
    #[must_use]
    pub fn for_slow_link(mut self) -> Self {
        self.connector.hidden_bytes.get_or_insert_with(|| Arc::new(HiddenBytes::new(self.request_timeout)));
        self
    }

    /// Replaces the clock that stamps records, and the source of jitter. Both belong to the connector, so assign
    /// `connector` first.
    #[must_use]
    pub fn with_environment(mut self, environment: Environment) -> Self {
        self.connector.environment = environment;
        self
    }

    /// Returns the clock and the source of jitter.
    pub fn environment(&self) -> &Environment {
        &self.connector.environment
    }

    /// Returns the TLS settings and the login.
    pub fn security(&self) -> &Security {
        &self.connector.security
    }
}
