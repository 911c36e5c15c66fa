//! The settings of TLS, logins, ACLs, quotas and placeholders.

use super::setting::{BrokerSetting, setting};
use crate::metadata::topic_config::{
    ConfigKind::{Boolean, Int, List, Long, Password, String},
    Constraint::Range,
};

/// The certificates and the protocol versions of a port.
#[rustfmt::skip]
pub(super) const TLS: &[BrokerSetting] = &[
    setting("ssl.keystore.location", String, None,
        "A PEM, PKCS12 or JKS file with the private key and its certificate chain, in any order. If the key is not \
         encrypted, the file must not be readable by all users.")
        .per_listener(),
    setting("ssl.certificate.location", String, None,
        "A PEM or DER file with the certificate chain, instead of `ssl.keystore.location`.")
        .per_listener().unlisted(),
    setting("ssl.key.location", String, None,
        "A PEM or DER file with the private key, if the file with the certificates has none.")
        .per_listener().unlisted(),
    setting("ssl.truststore.location", String, None,
        "A PEM, DER, PKCS12 or JKS file with the authorities that sign client certificates, or with those certificates \
         themselves.")
        .per_listener(),
    setting("ssl.ca.location", String, None,
        "The name that librdkafka has for `ssl.truststore.location`, which takes precedence.")
        .per_listener().unlisted(),
    setting("ssl.crl.location", String, None,
        "A PEM or DER file with revocation lists. A certificate that they name is refused, and loses its open connections.")
        .per_listener().unlisted().added_later(),
    setting("ssl.keystore.key", Password, None,
        "The private key as PEM text, instead of `ssl.keystore.location`.")
        .per_listener(),
    setting("ssl.keystore.certificate.chain", Password, None,
        "The certificate chain of `ssl.keystore.key` as PEM text.")
        .per_listener(),
    setting("ssl.truststore.certificates", Password, None,
        "The authorities as PEM text, instead of `ssl.truststore.location`.")
        .per_listener(),
    setting("ssl.keystore.type", String, Some("PEM"),
        "`PEM`, `PKCS12`, `JKS` or `JCEKS`. Whichever is set, the content of the file decides about its format.")
        .per_listener(),
    setting("ssl.truststore.type", String, Some("PEM"), "The same for the truststore.").per_listener(),
    setting("ssl.key.password", Password, None,
        "The password of an encrypted private key.")
        .per_listener().shown("`ssl.keystore.password`"),
    setting("ssl.keystore.password", Password, None,
        "The password of a PKCS12 or JKS keystore.")
        .per_listener(),
    setting("ssl.truststore.password", Password, None,
        "The password of a PKCS12 or JKS truststore.")
        .per_listener(),
    setting("ssl.client.auth", String, Some("none"),
        "`requested` or `required` asks clients for a certificate. On a `SASL_SSL` listener the key counts only with \
         the listener's prefix.")
        .per_listener(),
    setting("ssl.principal.mapping.rules", String, Some("DEFAULT"),
        "Turns the subject of a certificate into a user name, for example `RULE:^CN=([^,]*).*$/$1/L,DEFAULT`. \
         `super.users` must use the result. A certificate that matches no rule is rejected. Patterns cannot use \
         look-around.")
        .per_listener(),
    setting("ssl.enabled.protocols", List, Some("TLSv1.2,TLSv1.3"),
        "The versions of TLS that a client may use.")
        .per_listener(),
    setting("ssl.cipher.suites", List, Some(""),
        "IANA names of AES-GCM and ChaCha20 suites with forward secrecy.")
        .per_listener().shown("all nine"),
];

/// Logins with passwords and tokens.
#[rustfmt::skip]
pub(super) const SASL: &[BrokerSetting] = &[
    setting("sasl.enabled.mechanisms", List, Some("SCRAM-SHA-256,SCRAM-SHA-512"),
        "The mechanisms of a SASL listener. It may also name `PLAIN` and `OAUTHBEARER`, which need TLS or a loopback \
         address. `PLAIN` accepts the passwords of SCRAM users.")
        .per_listener(),
    setting("sasl.jaas.config", Password, None,
        "It needs the prefix `listener.name.NAME.MECHANISM.`. For `plain`, it adds accounts: \
         `org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"…\";`. For `oauthbearer`, the \
         option `ssl.truststore.location` of `OAuthBearerLoginModule` names a file with the provider's authority, \
         and `ssl.truststore.password` opens it. Without that option, the broker trusts the authorities of the \
         operating system.")
        .per_listener(),
    setting("connections.max.reauth.ms", Long, Some("0"),
        "The time after which a client must log in again, and after which the broker verifies its certificate again; \
         0 means never. A session also ends when its token or certificate expires.")
        .per_listener(),
    setting("tidemark.login.timeout.ms", Long, Some("10000"),
        "The time for the TLS handshake and the login together. Until then, a request has at most 64 KiB.")
        .valid(Range(0, u32::MAX as i64)),
    setting("connection.failed.authentication.delay.ms", Int, Some("100"),
        "A failed login gets its response after one to five times this delay, plus one delay for each of up to 20 \
         recent failures from the same address.")
        .per_listener(),
    setting("sasl.oauthbearer.jwks.endpoint.url", String, None,
        "The keys of the identity provider: an `https:` or `file:` URL, or `http:` on loopback. Tokens may use RS and \
         PS 256, 384 and 512, ES256, ES384 or EdDSA, and need `exp` and `iat`.")
        .per_listener().shown("required for tokens"),
    setting("sasl.oauthbearer.expected.audience", List, Some(""),
        "A token must name one of these audiences.")
        .per_listener().shown("required for tokens"),
    setting("sasl.oauthbearer.expected.issuer", String, None,
        "The issuer that a token must name.")
        .per_listener().shown("any"),
    setting("sasl.oauthbearer.sub.claim.name", String, Some("sub"),
        "The claim that holds the user name.")
        .per_listener(),
    setting("sasl.oauthbearer.clock.skew.seconds", Int, Some("30"),
        "The tolerance for the times in a token.")
        .per_listener(),
    setting("sasl.oauthbearer.jwks.endpoint.refresh.ms", Long, Some("3600000"),
        "The time between two fetches of the keys. A token with an unknown key id causes a fetch at once, up to 16 \
         times a minute.")
        .per_listener(),
    setting("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", Long, Some("100"),
        "The first pause after a failed fetch of the keys. The known keys stay valid meanwhile.")
        .per_listener(),
    setting("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", Long, Some("10000"),
        "The longest pause after a failed fetch of the keys.")
        .per_listener(),
];

/// Authorization and quotas.
#[rustfmt::skip]
pub(super) const ACLS: &[BrokerSetting] = &[
    setting("authorizer.class.name", String, Some(""),
        "`org.apache.kafka.metadata.authorizer.StandardAuthorizer` enables ACLs. Set it on every broker."),
    setting("super.users", String, None, "The principals that may do everything, separated by `;`.").unlisted(),
    setting("allow.everyone.if.no.acl.found", Boolean, Some("false"),
        "Allows access to resources that have no ACL at all.")
        .unlisted(),
    setting("quota.window.num", Int, Some("11"),
        "The burst of a client quota is (this number − 1) × `quota.window.size.seconds` seconds of the quota."),
    setting("quota.window.size.seconds", Int, Some("1"), "The length of one window for client quotas."),
    setting("controller.quota.window.num", Int, Some("11"),
        "The burst of `controller_mutation_rate` is this number × `controller.quota.window.size.seconds` seconds of \
         the quota."),
    setting("controller.quota.window.size.seconds", Int, Some("1"),
        "The length of one window for `controller_mutation_rate`."),
];

/// Values from the environment and from other files.
#[rustfmt::skip]
pub(super) const PLACEHOLDERS: &[BrokerSetting] = &[
    setting("config.providers", List, Some(""),
        "The names of the providers that fill in placeholders such as `${env:PASSWORD}`. Each needs \
         `config.providers.NAME.class`."),
];
