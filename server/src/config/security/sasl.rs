//! Reads the `sasl.*` settings of a listener: its mechanisms, its accounts and its identity provider.

use std::{sync::Arc, time::Duration};

use tidemark_properties::{jaas, placeholders};

use super::{
    scope::{Entry, Scope},
    stores,
};
use crate::{
    auth::{
        Accounts,
        oauth::{ClaimRules, KeySet},
        sasl::Mechanism,
    },
    config::error::ConfigError,
    net::{LoginConfig, TokenConfig, TokenVerifier},
    os::network::{DocumentSource, read_file},
};

pub(super) const JWKS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
pub(super) const JAAS: &str = "sasl.jaas.config";

/// Returns the enabled mechanisms. `is_private` tells whether the listener is encrypted or on the loopback interface.
pub(super) fn mechanisms(scope: &Scope<'_>, is_private: bool) -> Result<Vec<Mechanism>, ConfigError> {
    const KEY: &str = "sasl.enabled.mechanisms";
    const SUPPORTED: &str = "a list out of SCRAM-SHA-256, SCRAM-SHA-512, PLAIN and OAUTHBEARER";
    let entry = scope.or_default(KEY);
    let parse = |name: &str| match Mechanism::ALL.into_iter().find(|known| known.name().eq_ignore_ascii_case(name)) {
        Some(Mechanism::Plain | Mechanism::OAuthBearer) if !is_private => {
            Err(entry.error(format!("{name} would send secrets over the network unencrypted; use SASL_SSL, or SCRAM")))
        }
        Some(mechanism) => Ok(mechanism),
        None if name.eq_ignore_ascii_case("GSSAPI") => {
            Err(entry.error("GSSAPI (Kerberos) is not supported; use SCRAM-SHA-512 or client certificates"))
        }
        None => Err(entry.not_allowed(SUPPORTED)),
    };
    let mechanisms = entry.items().map(parse).collect::<Result<Vec<_>, _>>()?;
    // An empty list would turn authentication off.
    if mechanisms.is_empty() { Err(entry.not_allowed(SUPPORTED)) } else { Ok(mechanisms) }
}

/// Reads the settings of the given mechanisms.
pub(super) fn logins(listener: &Scope<'_>, mechanisms: &[Mechanism]) -> Result<LoginConfig, ConfigError> {
    let delay_ms: i32 = listener.number("connection.failed.authentication.delay.ms")?;
    let failure_delay = Duration::from_millis(delay_ms.max(0).unsigned_abs().into());
    let mut config = LoginConfig { failure_delay, ..LoginConfig::default() };
    for &mechanism in mechanisms {
        let scope = listener.for_mechanism(mechanism.name());
        scope.reject_plugin("sasl.server.callback.handler.class")?;
        let options = jaas_options(&scope, mechanism)?;
        match mechanism {
            Mechanism::Scram(_) => {}
            Mechanism::Plain => config.accounts = accounts(options),
            Mechanism::OAuthBearer => config.tokens = Some(Arc::new(TokenVerifier::new(tokens(&scope, &options)?))),
        }
    }
    Ok(config)
}

fn jaas_options(scope: &Scope<'_>, mechanism: Mechanism) -> Result<Vec<(String, String)>, ConfigError> {
    let Some(entry) = scope.get(JAAS) else { return Ok(Vec::new()) };
    if entry.key != scope.full_key(JAAS) {
        return Err(
            entry.error(format!("the key needs the listener and the mechanism; write {}", scope.full_key(JAAS)))
        );
    }
    let module = jaas::parse(entry.value).map_err(|problem| entry.error(problem))?;
    let expected = match mechanism {
        Mechanism::Scram(_) => "ScramLoginModule",
        Mechanism::Plain => "PlainLoginModule",
        Mechanism::OAuthBearer => "OAuthBearerLoginModule",
    };
    if module.simple_name() != expected {
        return Err(entry.error(format!("the login module must be Kafka's {expected}, because no plugins are loaded")));
    }
    // The text of a placeholder is known to everybody who has seen the template, so it must not be a password.
    let is_usable = |(_, value): &(String, String)| !scope.is_unfilled(&entry) || placeholders::find(value).is_none();
    Ok(module.options.into_iter().filter(is_usable).collect())
}

/// The options `username` and `password` are Kafka's login to other brokers, so they do not create an account.
fn accounts(options: Vec<(String, String)>) -> Accounts {
    let options = options.into_iter().filter(|(_, password)| !password.is_empty());
    options.filter_map(|(name, password)| Some((name.strip_prefix("user_")?.to_owned(), password.into()))).collect()
}

fn tokens(scope: &Scope<'_>, options: &[(String, String)]) -> Result<TokenConfig, ConfigError> {
    const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
    scope.reject_plugin("sasl.oauthbearer.jwt.validator.class")?;
    let advice = "name the keys of the identity provider, because unsigned tokens are not accepted";
    let url = scope.get(JWKS_URL).ok_or_else(|| scope.missing(JWKS_URL, advice))?;
    let source = DocumentSource::parse(url.value, stores::truststore_in(options))
        .ok_or_else(|| url.error("use an https: or file: URL without a password; http: works only on loopback"))?;
    let audiences: Vec<String> = scope.get(AUDIENCE).iter().flat_map(Entry::items).map(str::to_owned).collect();
    if audiences.is_empty() {
        return Err(
            scope.missing(AUDIENCE, "without it, tokens for any other service of the provider would be accepted")
        );
    }
    if let DocumentSource::File(path) = &source {
        let keys = read_file(path).map_err(|error| error.to_string()).and_then(|document| KeySet::parse(&document));
        keys.map_err(|problem| url.error(format!("cannot load the key set {source}: {problem}")))?;
    }
    let text = |name: &str| scope.get(&format!("sasl.oauthbearer.{name}")).map(|entry| entry.value.to_owned());
    let interval = |name: &str| {
        let ms = scope.number::<u64>(&format!("sasl.oauthbearer.jwks.endpoint.{name}"));
        ms.map(|ms| Duration::from_millis(ms.max(10)))
    };
    let rules = ClaimRules {
        audiences,
        issuer: text("expected.issuer"),
        subject_claim: scope.or_default("sasl.oauthbearer.sub.claim.name").value.to_owned(),
        clock_skew_ms: i64::from(scope.number::<u32>("sasl.oauthbearer.clock.skew.seconds")?) * 1000,
    };
    Ok(TokenConfig {
        source,
        rules,
        refresh_interval: interval("refresh.ms")?,
        retry_backoff: interval("retry.backoff.ms")?,
        retry_backoff_max: interval("retry.backoff.max.ms")?,
    })
}
