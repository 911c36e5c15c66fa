//! The settings of Kafka that Tidemark does not apply, and that it must not ignore silently.
//!
//! `config::unapplied` decides the cases that depend on other settings.

use super::setting::{BrokerSetting, setting};
use crate::metadata::topic_config::ConfigKind::{Boolean, Class, List, String};

const NO_PLUGINS: &str =
    "Tidemark loads no Java classes, so the rules of this one would not apply. Remove the setting.";
const PEER_TLS: &str = "Brokers talk through a port of their own, which only `tidemark.raft.tls` secures. Create their \
                        certificates with `tidemark cert init`, or remove the setting to run that port without TLS.";

/// The settings whose effect an operator relies on for security or for the place of data.
#[rustfmt::skip]
pub(super) const UNSAFE: &[BrokerSetting] = &[
    setting("alter.config.policy.class.name", Class, None, "A Java class that validates changes of settings.")
        .unsafe_unless(&[], NO_PLUGINS),
    setting("create.topic.policy.class.name", Class, None, "A Java class that validates new topics.")
        .unsafe_unless(&[], NO_PLUGINS),
    setting("client.quota.callback.class", Class, None, "A Java class that sets the quotas of clients.")
        .unsafe_unless(&[], NO_PLUGINS),
    setting("principal.builder.class", Class, Some("org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"),
        "A Java class that determines a client's principal.")
        .per_listener().dynamic()
        .unsafe_unless(&["DefaultKafkaPrincipalBuilder"], NO_PLUGINS),
    setting("sasl.server.callback.handler.class", Class, None,
        "A Java class that handles a SASL server's callbacks.")
        .per_listener()
        .unsafe_unless(&["PlainServerCallbackHandler", "ScramServerCallbackHandler", "OAuthBearerValidatorCallbackHandler"],
            NO_PLUGINS),
    setting("sasl.oauthbearer.jwt.validator.class", Class, Some("org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator"),
        "A Java class that checks OAuth tokens.")
        .per_listener()
        .unsafe_unless(&["DefaultJwtValidator", "BrokerJwtValidator"], NO_PLUGINS),
    setting("ssl.engine.factory.class", Class, None,
        "A Java class that makes TLS connections.")
        .per_listener().dynamic()
        .unsafe_unless(&["DefaultSslEngineFactory"], NO_PLUGINS),
    setting("security.providers", String, None, "Java classes that provide algorithms for encryption.")
        .unsafe_unless(&[], NO_PLUGINS),
    setting("ssl.provider", String, None, "The Java provider of TLS.").per_listener().dynamic()
        .unsafe_unless(&["SunJSSE"], NO_PLUGINS),
    setting("ssl.trustmanager.algorithm", String, Some("PKIX"),
        "How Java checks certificates.")
        .per_listener().dynamic()
        .unsafe_unless(&["PKIX", "SunX509"],
            "Tidemark checks certificates against the truststore by the rules of PKIX only. Remove the setting."),
    setting("remote.log.storage.system.enable", Boolean, Some("false"),
        "Whether old segments may go to remote storage.")
        .unsafe_depending("Nothing is archived unless `tidemark.remote.url` names a store. Set that, or remove the setting."),
    setting("process.roles", List, Some("broker,controller"),
        "Whether this process is a broker, a controller or both.")
        .unsafe_depending(
            "Every Tidemark process is a broker that holds partitions, and every voter is a controller. Write \
             `broker,controller`, and name the voters in `controller.quorum.voters`."),
    setting("controller.quorum.bootstrap.servers", List, Some(""),
        "The addresses at which a broker of Kafka finds the metadata quorum.")
        .unsafe_depending(
            "Without voters, this broker would form a cluster of its own. Name one, three or five brokers in \
             `controller.quorum.voters=ID@HOST:PORT,…`, the same on each broker."),
    setting("zookeeper.connect", String, None,
        "The ZooKeeper servers through which the brokers of Kafka 3 find each other.")
        .unlisted()
        .unsafe_depending(
            "Tidemark uses no ZooKeeper, so this broker would form a cluster of its own. Set \
             `controller.quorum.voters=ID@HOST:PORT,…`, or remove the setting for a single broker."),
    setting("inter.broker.listener.name", String, None, "The name of the listener that other brokers use.")
        .unsafe_depending(
            PEER_TLS),
    setting("security.inter.broker.protocol", String, Some("PLAINTEXT"), "The security protocol between brokers.")
        .unsafe_depending(
            PEER_TLS),
];
