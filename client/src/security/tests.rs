//! Reading client settings. The suite `tests/security` has the logins against real brokers.

use crate::{ClientConfig, SettingError};

/// Reads settings that are separated by `|`.
fn read(settings: &str) -> Result<ClientConfig, SettingError> {
    ClientConfig::new::<&str>([]).with_properties(settings.split('|').map(|pair| pair.split_once('=').unwrap()))
}

#[test]
fn the_keys_of_java_and_librdkafka_both_work_and_debug_hides_the_password() {
    for login in [
        r#"sasl.mechanism=SCRAM-SHA-256|sasl.jaas.config=ScramLoginModule required username="alice" password="hunter2";"#,
        "SASL.Mechanisms=scram-sha-256|sasl.username=alice|sasl.password=hunter2",
    ] {
        let config =
            read(&format!("bootstrap.servers=a:1, SSL://b:2|acks=1|security.protocol=sasl_plaintext|{login}")).unwrap();
        assert_eq!(config.bootstrap, ["a:1", "b:2"]);
        assert_eq!(config.security().login().unwrap().mechanism(), "SCRAM-SHA-256");
        let debug = format!("{config:?}");
        assert!(debug.contains("alice") && !debug.contains("hunter2"), "{debug}");
    }
}

#[test]
fn an_error_names_the_key_and_never_the_secret() {
    for (settings, key) in [
        ("TLS", "security.protocol"),
        ("SASL_SSL", "sasl.mechanism"),
        ("SASL_SSL|sasl.mechanism=PLAIN|sasl.password=hunter2", "sasl.jaas.config"),
        ("SASL_SSL|sasl.mechanism=PLAIN|sasl.jaas.config=Module required password=a hunter2;", "sasl.jaas.config"),
        ("SASL_SSL|sasl.mechanism=OAUTHBEARER", "sasl.oauthbearer.token.endpoint.url"),
        ("SSL|ssl.keystore.key=hunter2", "ssl.keystore.key"),
        ("SSL|ssl.truststore.location=no-such-file.pem", "ssl.truststore.location"),
        ("SSL|ssl.truststore.location=-----BEGIN PRIVATE KEY----- hunter2", "ssl.truststore.location"),
        ("SSL|ssl.enabled.protocols=TLSv1.1", "ssl.enabled.protocols"),
        ("SSL|ssl.cipher.suites=TLS_RSA_WITH_RC4_128_SHA", "ssl.cipher.suites"),
        ("PLAINTEXT|request.timeout.ms=soon", "request.timeout.ms"),
    ] {
        let error = read(&format!("security.protocol={settings}")).unwrap_err();
        assert!(error.key == key && !error.problem.contains("hunter2"), "{settings}: {error}");
    }
}
