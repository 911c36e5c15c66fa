//! The settings of MQTT, of AMQP and STOMP, and of devices.

use super::setting::{BrokerSetting, setting};
use crate::metadata::topic_config::{
    ConfigKind::{Boolean, Int, Long, String},
    Constraint::{Min, OneOf, Range},
};

#[rustfmt::skip]
pub(super) const MQTT: &[BrokerSetting] = &[
    setting("tidemark.mqtt.listeners", String, Some(""),
        "The addresses on which the broker accepts MQTT clients, separated by commas. `mqtts://` or `mqtt://` before \
         one chooses the protocol. Without either, the rule of the HTTP port applies.")
        .flag("--mqtt HOST:PORT"),
    setting("tidemark.mqtt.map", String, Some(""),
        "The rules that map MQTT topics to topics and keys, separated by commas. All brokers need the same rules. \
         A change at run time makes the clients connect again.")
        .flag("--mqtt-map RULE").dynamic(),
    setting("tidemark.mqtt.mosquitto.config", String, Some(""),
        "A `mosquitto.conf` whose [listeners, logins, ACLs and bridges](mosquitto.md) the broker takes over.")
        .flag("--mosquitto-config FILE").added_later(),
    setting("tidemark.mqtt.sites", Boolean, Some("false"),
        "Whether a core shows the MQTT topics of each edge [below its name](mqtt.md#one-tree-across-sites). All brokers \
         need the same value.")
        .flag("--mqtt-sites").added_later(),
    setting("tidemark.mqtt.from.core", Boolean, Some("true"),
        "Whether an edge publishes the messages that clients of such a core send to it.").added_later(),
    setting("tidemark.mqtt.sys.interval.seconds", Int, Some("10"),
        "The time between updates of the figures below `$SYS`. 0 turns them off.")
        .valid(Range(0, 65_535)).added_later(),
    setting("tidemark.mqtt.qos0.delay.ms", Int, Some("2000"),
        "On a single broker, a steady flow of messages at QoS 0 is [written to the log](small-disks.md#wear) at this interval. \
         MQTT's subscribers do not wait for that, but other readers and the core do.")
        .valid(Range(0, 3_600_000)).added_later(),
    setting("tidemark.mqtt.payload.bytes.max", Int, None,
        "The size of a message's payload, up to 16777216. It raises the defaults of `tidemark.mqtt.packet.bytes.max` and \
         `message.max.bytes` as far as needed, and that of `tidemark.mqtt.retained.bytes.max` to 16 such payloads.")
        .valid(Range(1, 16_777_216)).shown("what fits into a packet").added_later(),
    setting("tidemark.mqtt.login.required", String, Some("auto"),
        "Whether an MQTT client without credentials is refused: `true`, `false` or `auto`. With `auto`, it is unless \
         a Kafka listener would admit it without a login and a certificate."),
    setting("tidemark.mqtt.refused", String, Some("disconnect"),
        "What happens to a [message that can never be accepted](mqtt.md#refusals-and-limits), if its client cannot be \
         told. `disconnect` closes the connection, and `drop` acknowledges, drops and counts the message.")
        .valid(OneOf(&["disconnect", "drop"])).added_later(),
    setting("tidemark.mqtt.connections.max", Long, None,
        "The number of open MQTT connections.")
        .valid(Range(1, 10_000_000)).shown("three quarters of the limit of open files, at most one for each 32 KiB of memory"),
    setting("tidemark.mqtt.keep.alive.max.seconds", Int, Some("65535"),
        "It replaces a longer keep alive, and one of 0. Only clients of MQTT 5 can be told so.")
        .valid(Range(1, 65_535)),
    setting("tidemark.mqtt.receive.maximum", Int, Some("1024"),
        "The number of messages from one client that may be unfinished.")
        .valid(Range(1, 65_535)),
    setting("tidemark.mqtt.packet.bytes.max", Int, Some("1048576"),
        "The size of a packet from a client. For larger messages, set `tidemark.mqtt.payload.bytes.max` instead.")
        .valid(Range(128, 16_842_752)),
    setting("tidemark.mqtt.topic.aliases.max", Int, Some("16"),
        "The number of topic aliases of a connection in each direction.")
        .valid(Range(0, 1024)),
    setting("tidemark.mqtt.session.expiry.seconds", Long, Some("2592000"),
        "How long a persistent session of MQTT 3.1.1 outlives its connection. 4294967295 means for ever.")
        .valid(Range(1, 4_294_967_295)),
    setting("tidemark.mqtt.sessions.bytes.max", Long, Some("134217728"),
        "The size of all stored sessions, which every broker holds in memory. At the limit, new sessions that must \
         be stored and their new subscriptions are refused.")
        .valid(Min(0)).shown("a sixteenth of the memory, at most an eighth of the disk and 128 MiB"),
    setting("tidemark.mqtt.retained.bytes.max", Long, Some("67108864"),
        "The size of all retained messages, which every broker holds in memory. At the limit, a retained message is \
         refused unless it replaces one that is as large.")
        .valid(Min(0)).shown("an eighth of the memory or of the disk, at most 64 MiB"),
];

#[rustfmt::skip]
pub(super) const AMQP: &[BrokerSetting] = &[
    setting("tidemark.amqp.listeners", String, Some(""),
        "The addresses on which the broker accepts AMQP 1.0, separated by commas. `amqps://` or `amqp://` before one \
         chooses the protocol. Without either, the rule of the HTTP port applies.")
        .flag("--amqp HOST:PORT").added_later(),
    setting("tidemark.stomp.listeners", String, Some(""),
        "The same for STOMP, with `stomps://` or `stomp://`.")
        .flag("--stomp HOST:PORT").added_later(),
    setting("tidemark.amqp.map", String, Some(""),
        "The rules that give [addresses](amqp.md#addresses) other names, separated by commas. All brokers need the \
         same rules.")
        .flag("--amqp-map RULE").added_later(),
    setting("tidemark.amqp.routing", String, Some("log"),
        "With `log`, every queue and subscription of an address gets all its messages. `artemis` selects \
         [the routing of Artemis](amqp.md#routing-as-in-artemis). All brokers need the same value.")
        .valid(OneOf(&["log", "artemis"])).added_later(),
    setting("tidemark.amqp.unused.ms", Long, Some("60000"),
        "How long an address that has never had a message may be unused until it is deleted. -1 means for ever.")
        .valid(Min(-1)).added_later(),
    setting("tidemark.amqp.auto.delete", String, Some(""),
        "The names of new addresses that are deleted with their messages when they are unused, separated by commas. `*` \
         stands for any text, and `?` for one character.")
        .added_later(),
    setting("tidemark.amqp.login.required", String, Some("auto"),
        "Whether a client must log in. `auto` means the same as for HTTP.")
        .valid(OneOf(&["auto", "true", "false"])).added_later(),
    setting("tidemark.amqp.connections.max", Int, None,
        "The number of connections on all these ports. The default is found as that of MQTT is.")
        .valid(Range(1, 10_000_000)).added_later(),
    setting("tidemark.amqp.message.bytes.max", Int, Some("1048576"),
        "The size of a message. Its record must also fit into the topic's `max.message.bytes`.")
        .valid(Range(1024, 16_777_216)).added_later(),
    setting("tidemark.amqp.idle.timeout.ms", Int, Some("60000"),
        "How long an AMQP client may send nothing, not even a heartbeat. 0 means for ever.")
        .valid(Min(0)).added_later(),
];

#[rustfmt::skip]
pub(super) const DEVICES: &[BrokerSetting] = &[
    setting("tidemark.devices.amqp.listeners", String, Some(""),
        "The addresses on which registered devices connect with AMQP, in the form of `tidemark.amqp.listeners`.")
        .flag("--device-amqp HOST:PORT").added_later(),
    setting("tidemark.devices.mqtt.listeners", String, Some(""),
        "The addresses on which registered devices connect with MQTT, in the form of `tidemark.mqtt.listeners`.")
        .flag("--device-mqtt HOST:PORT"),
    setting("tidemark.devices.http.listeners", String, Some(""),
        "The addresses of HTTP ports that have only the routes for devices. `https://` or `http://` may precede each.")
        .flag("--device-http HOST:PORT"),
    setting("tidemark.devices.topic.template", String, Some("hono.{kind}.{tenant}"),
        "The names of the topics of a tenant. Without `.{tenant}` at the end, all tenants share their topics. All \
         brokers of a core and its edges need the same value."),
    setting("tidemark.devices.payload.bytes.max", Int, Some("2048"),
        "The size of a device's message, unless its tenant has `ext.max-payload-size`.")
        .valid(Range(1, 16_777_216)),
    setting("tidemark.devices.registry.body.bytes.max", Int, Some("2048"),
        "The size of a tenant, a device or a set of credentials in a request to the management API.")
        .valid(Range(128, 65_536)),
    setting("tidemark.devices.command.ack.timeout.ms", Int, Some("1000"),
        "The time in which a device must send PUBACK for a command without a lifetime.")
        .valid(Range(1, 8000)),
];
