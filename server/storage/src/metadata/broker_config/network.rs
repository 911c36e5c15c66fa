//! The settings of the ports for Kafka clients and for HTTP.

use super::setting::{BrokerSetting, setting};
use crate::metadata::topic_config::{
    ConfigKind::{Boolean, Int, List, Long, Password, String},
    Constraint::{Min, PerHost, Range},
};

/// The listeners for Kafka clients and their limits.
#[rustfmt::skip]
pub(super) const NETWORK: &[BrokerSetting] = &[
    setting("listeners", List, Some("PLAINTEXT://127.0.0.1:9092"),
        "The addresses on which the broker accepts Kafka clients: `NAME://HOST:PORT,…`. An entry without a name is \
         `PLAINTEXT`. Port 0 picks a free port. The names `HTTP` and `RAFT` are reserved.")
        .flag("--listen HOST:PORT"),
    setting("advertised.listeners", List, None,
        "The address that the broker gives to the clients of each listener, in the same form as `listeners`. Port 0 \
         stands for the listener's port. Clients see only the brokers that have a listener of the same name.")
        .flag("--advertise HOST:PORT").shown("the listener"),
    setting("listener.security.protocol.map", String, Some("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT"),
        "The protocol of each listener: `NAME:PROTOCOL,…` with `PLAINTEXT`, `SSL`, `SASL_PLAINTEXT` or `SASL_SSL`.")
        .shown("the listener's name"),
    setting("tidemark.allow.plaintext", Boolean, Some("false"),
        "Allows ports without TLS on addresses that other machines can reach. They never offer `PLAIN` or \
         `OAUTHBEARER`.")
        .flag("--allow-plaintext"),
    setting("tidemark.allow.plaintext.listeners", Boolean, Some("false"),
        "Allows that only for `listeners` and the port for brokers."),
    setting("tidemark.metrics.names.max", Int, Some("-1"),
        "How many topics, and how many pairs of a group and a topic, have series of their own in `/metrics`, which \
         needs no login. With -1, that is 200 on a broker without TLS, logins and ACLs, and otherwise none.")
        .valid(Min(-1)),
    setting("max.connections", Int, Some("10000"),
        "The number of open connections. With the prefix `listener.name.NAME.`, it is a further limit for one \
         listener.")
        .per_listener().dynamic(),
    setting("max.connections.per.ip", Int, Some("500"), "The number of open connections from one address.").dynamic(),
    setting("max.connections.per.ip.overrides", String, Some(""),
        "Other numbers of connections for single hosts: `HOST:NUMBER,…`.")
        .valid(PerHost).dynamic(),
    setting("max.connection.creation.rate", Int, Some("2147483647"),
        "New connections per second from all clients, averaged over ten seconds. Further connections wait. With the \
         prefix `listener.name.NAME.`, it is a further limit for one listener.")
        .valid(Min(0)).per_listener().dynamic(),
    setting("tidemark.connections.per.ip.per.second", Long, Some("100"),
        "New connections per second from one address. Connections from the same machine do not count.")
        .valid(Range(0, u32::MAX as i64)),
    setting("connections.max.idle.ms", Long, Some("600000"),
        "The broker closes a connection that is silent for this long."),
    setting("socket.request.max.bytes", Int, Some("104857600"),
        "The size of the longest request.")
        .shown("100 MiB; less on machines with under 1.6 GB of memory"),
    setting("tidemark.memory.bytes", Long, None,
        "The memory of the broker, from which [the sizes of its buffers](memory.md) follow. Above half of it the broker \
         slows its clients down, and above two thirds it refuses new ones.")
        .valid(Min(32 << 20)).shown("the memory of the machine, or the limit of its control group").added_later(),
    setting("tidemark.request.memory.bytes", Long, None,
        "The memory of all requests together. Requests from one address get a quarter of this.")
        .valid(Min(0)).shown("a quarter of the memory, at least 16 MiB"),
    setting("max.request.partition.size.limit", Int, Some("2000"),
        "How many partitions one DescribeTopicPartitions response has at most."),
];

/// The HTTP bridge. `tidemark bridge` takes these settings, too.
#[rustfmt::skip]
pub(super) const HTTP: &[BrokerSetting] = &[
    setting("tidemark.http.listener", String, Some("127.0.0.1:8080"),
        "The address on which the broker accepts HTTP clients, or `none`. `https://` or `http://` before it chooses \
         the protocol. Without either, the port uses TLS if it has its own keystore, or if a Kafka listener uses TLS \
         and there is a keystore without a prefix.")
        .flag("--http HOST:PORT"),
    setting("tidemark.http.connections.max", Long, None,
        "The number of open HTTP connections. At the limit, a new connection replaces the one that has \
         been idle longest.")
        .valid(Range(1, 1_000_000)).shown("half the limit of open files, at most one for each 256 KiB of memory"),
    setting("tidemark.http.body.bytes.max", Long, Some("1048576"),
        "The size of an HTTP request's body, at most half of `socket.request.max.bytes`. For records above 1 MiB, \
         raise `message.max.bytes`, too.")
        .valid(Min(1)),
    setting("tidemark.http.body.timeout.ms", Long, Some("30000"),
        "The time in which a body must arrive.")
        .valid(Range(1, 86_400_000)),
    setting("tidemark.http.idle.timeout.ms", Long, Some("75000"),
        "The time between two requests on an HTTP connection. The default is not a minute, because many devices send \
         once a minute.")
        .valid(Range(1, 86_400_000)),
    setting("tidemark.http.allowed.origins", String, Some(""),
        "Other sites whose pages may use the HTTP bridge and WebSocket (`https://app.example,…`), or `*`."),
    setting("tidemark.http.trusted.proxies", String, Some(""),
        "Addresses or networks of proxies whose `Forwarded` and `X-Forwarded-…` headers count. The proxy must set or \
         remove these headers."),
    setting("tidemark.http.login.required", String, Some("auto"),
        "Whether an HTTP request without credentials gets 401: `true`, `false` or `auto`. With `auto`, it does unless \
         a Kafka listener would admit the caller without a login and a certificate."),
    setting("tidemark.http.query.headers", String, Some(""),
        "The query parameters of a write that become record headers (`site,device`). `event` always does."),
    setting("tidemark.http.report.secrets", Password, None,
        "Lets devices write with GET: a list of `TOPIC:SECRET`, in which each secret has at least 16 characters."),
    setting("tidemark.http.report.user", String, Some(""),
        "The user as which a write with GET logs in. Without one, the caller is admitted like any other."),
    setting("tidemark.http.report.password", Password, None,
        "The password of `tidemark.http.report.user`."),
    setting("tidemark.http.rest.dialect", String, Some("strimzi"),
        "The dialect of the Kafka REST API: `strimzi` or `confluent`. Use the same one on all brokers."),
    setting("tidemark.http.downloads.max", Long, Some("4"),
        "The number of tables that are downloaded at once. Each takes up to 30 MB, and a further one waits for 30 s.")
        .valid(Range(1, 1000)),
    setting("tidemark.http.schema.registry.url", Password, None,
        "The registry with which downloads and filters decode Avro, such as `https://USER:PASSWORD@HOST`."),
    setting("tidemark.http.schema.registry.ca", String, Some(""),
        "A PEM file with the CA of that registry, if the operating system does not trust it."),
    setting("tidemark.http.consumers.max", Long, Some("1000"),
        "The number of REST consumer instances on this broker.")
        .valid(Range(0, 100_000)),
    setting("tidemark.http.consumer.timeout.ms", Long, Some("300000"),
        "The time without a request after which a REST consumer instance expires.")
        .valid(Range(1, 86_400_000)),
];
