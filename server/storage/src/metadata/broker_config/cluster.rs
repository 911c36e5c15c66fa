//! The settings that connect a broker to other brokers and to other clusters.

use super::setting::{BrokerSetting, setting};
use crate::metadata::topic_config::{
    ConfigKind::{Boolean, Int, List, Long, Password, String},
    Constraint::{Min, Range},
};

/// Membership and replication.
#[rustfmt::skip]
pub(super) const CLUSTER: &[BrokerSetting] = &[
    setting("node.id", Int, Some("1"),
        "The id of the broker, which must be unique in the cluster. The data directory stores it.")
        .flag("--node-id N"),
    setting("cluster.id", String, None,
        "The id that a new cluster takes. A broker whose data directory has another id does not start.")
        .unlisted().shown("a random one"),
    setting("broker.id", Int, None, "An older name for `node.id`.").shown("`node.id`"),
    setting("controller.quorum.voters", List, None,
        "The voters that form a new cluster's metadata quorum; later, the brokers that this one asks for the current \
         voters. With this setting the broker is part of a cluster.")
        .flag("--voters ID@HOST:PORT,…"),
    setting("tidemark.raft.listener", String, None,
        "The address on which the broker accepts other brokers.")
        .flag("--raft HOST:PORT").shown("the controller's entry in `listeners`, or the broker's entry in `--voters`"),
    setting("tidemark.raft.advertised", String, None,
        "The address that the broker gives to other brokers.")
        .shown("the listener for brokers"),
    setting("controller.listener.names", List, None,
        "The entries of `listeners` that are not for clients. `CONTROLLER` never is."),
    setting("tidemark.raft.tls", String, None,
        "Mutual TLS between brokers: `off`, `accept` or `required`. `accept` prefers TLS but also works with brokers \
         that have `off`, so it does not protect the port yet.")
        .shown("`required` with a keystore for `raft`, else `off`"),
    setting("broker.rack", String, None,
        "The location of the broker. The replicas of a partition are spread over racks."),
    setting("replica.selector.class", String, None,
        "With Kafka's `RackAwareReplicaSelector`, consumers that set `client.rack` read from an in-sync replica in \
         their rack."),
    setting("replica.lag.time.max.ms", Long, Some("30000"),
        "How long a replica may be behind and still count as in sync."),
    setting("leader.replication.throttled.rate", Long, None,
        "The bytes per second that this broker sends to replicas that are not in sync, for the partitions that a \
         topic's `leader.replication.throttled.replicas` names with this broker.")
        .valid(Min(0)).unlisted().shown("no limit").dynamic(),
    setting("follower.replication.throttled.rate", Long, None,
        "The bytes per second that this broker receives while it is not in sync, for the partitions that a topic's \
         `follower.replication.throttled.replicas` names with this broker. The leaders share the rate evenly. A value \
         in a leader's file applies to the followers that have no value from `kafka-configs`.")
        .valid(Min(0)).unlisted().shown("no limit").dynamic(),
    setting("tidemark.move.throttled.rate", Long, None,
        "The bytes per second that a broker receives for all partitions that move to it. The leaders share the rate \
         evenly. `tidemark cluster balance --throttle` sets it.")
        .valid(Min(1)).unlisted().shown("no limit").dynamic(),
    setting("tidemark.repair.after.ms", Long, Some("900000"),
        "How long a broker may be absent before [the repair](failures.md#the-repair) moves its replicas and its vote. \
         The controller's value counts.")
        .valid(Min(1000)).added_later().dynamic(),
    setting("tidemark.repair.throttled.rate", Long, Some("50000000"),
        "The bytes per second that a broker receives for the moves of the repair. It must exceed the rate at which \
         these partitions grow. A lower `tidemark.move.throttled.rate` also applies.")
        .valid(Min(1)).added_later().dynamic(),
    setting("cordoned.log.dirs", List, Some(""),
        "With any value, the broker gets no new partitions. `tidemark cluster drain` sets it, and a file cannot.")
        .dynamic(),
    setting("controller.quorum.election.timeout.ms", Int, Some("1000"),
        "How long a leader may be silent before the others prepare an election, for the metadata and for all partitions. \
         Give all brokers the same value, of at least five [round trips](clusters.md#slow-networks). Less than 1000 \
         counts as 1000."),
    setting("controller.quorum.fetch.timeout.ms", Int, Some("2000"),
        "Half of this takes the place of `controller.quorum.election.timeout.ms`, if that is shorter."),
    setting("tidemark.recovery.wait.ms", Long, Some("-1"),
        "How long a partition [waits for an absent broker](clusters.md#power-cuts) that may have the only \
         copy of acknowledged records. It then continues, and reports a possible loss. With -1, an operator decides.")
        .valid(Min(-1)).added_later(),
    setting("broker.heartbeat.interval.ms", Int, Some("2000"),
        "How often a broker sends a heartbeat to the controller."),
    setting("broker.session.timeout.ms", Int, Some("9000"),
        "How long a broker may miss heartbeats before the controller fences it. Unless this is set, a broker that \
         answers no other broker is [fenced sooner](failures.md#what-happens)."),
    setting("auto.leader.rebalance.enable", Boolean, Some("true"),
        "Whether the leadership of partitions goes back to their preferred replicas by itself."),
    setting("leader.imbalance.check.interval.seconds", Long, Some("300"),
        "How often the controller looks for partitions that their preferred replica does not lead."),
    setting("metadata.log.max.record.bytes.between.snapshots", Long, Some("20971520"),
        "The bytes in the metadata log after which a snapshot replaces them."),
    setting("tidemark.raft.loaded.max", Long, Some("-1"),
        "The number of replicas that keep their Raft state in memory for 20 seconds after a write, at up to 1 MB each. \
         Others give it up after a second. -1 allows one for every 8 MiB of memory.")
        .valid(Min(-1)),
    setting("tidemark.replicas.per.broker.max", Long, Some("20000"),
        "The number of replicas of replicated partitions that one broker holds.")
        .valid(Min(0)),
];

/// The mirror that runs in the broker.
#[rustfmt::skip]
pub(super) const MIRROR: &[BrokerSetting] = &[
    setting("tidemark.mirror.to", String, Some(""),
        "The cluster to which this broker copies topics.")
        .flag("--mirror-to HOST:PORT,…"),
    setting("tidemark.mirror.topics", String, Some(".*"),
        "The topics to copy, as regular expressions for whole names.")
        .flag("--mirror-topics REGEX,…"),
    setting("tidemark.mirror.prefix", String, Some(""),
        "The beginning of the copies' names.")
        .flag("--mirror-prefix PREFIX"),
    setting("tidemark.mirror.mode", String, Some("auto"),
        "`exact` keeps offsets and needs a Tidemark as the target, `relay` appends to any Kafka topic, and `auto` \
         chooses for each topic.")
        .flag("--mirror-mode MODE"),
    setting("tidemark.mirror.where", String, Some(""),
        "Copies only the records that match this [condition](replay.md#filters-and-projections), in relay mode."),
    setting("tidemark.mirror.select", String, Some(""),
        "Replaces each copied value by a JSON object with these columns, in relay mode."),
    setting("tidemark.mirror.schemas.topic", String, Some(""),
        "The topic of a schema registry, with which the condition and the columns read Avro."),
    setting("tidemark.mirror.own.state", Boolean, Some("false"),
        "Keeps the state of exact mode in [a topic under the prefix](mirror.md#security), which must end with a dot.")
        .flag("--mirror-own-state"),
    setting("tidemark.mirror.to.config", String, Some(""),
        "A `client.properties` with TLS and login settings for the target.")
        .flag("--mirror-to-config FILE"),
    setting("tidemark.mirror.bandwidth", String, Some(""),
        "The bytes that the mirror sends per second, such as `500kB` or `10Mbit`.")
        .flag("--mirror-bandwidth RATE").shown("no limit"),
];

/// The link between an edge and its core.
#[rustfmt::skip]
pub(super) const LINK: &[BrokerSetting] = &[
    setting("tidemark.edge.listener", String, Some(""),
        "Where edges connect. The port always has TLS.")
        .flag("--edge-listen HOST:PORT"),
    setting("tidemark.edge.advertised", String, Some(""),
        "The addresses at which edges reach that port.")
        .flag("--edge-advertise HOST:PORT,…").shown("the listener"),
    setting("tidemark.join.token", Password, None,
        "The token of `tidemark edge invite`, which only the first start needs. `TIDEMARK_JOIN` can replace the flag.")
        .flag("--join TOKEN"),
    setting("tidemark.join.proxy", Password, None,
        "The HTTP proxy through which an edge reaches its core, as `http://USER:PASSWORD@HOST:PORT`, or `none`.")
        .flag("--join-proxy URL").shown("`HTTPS_PROXY`, with `NO_PROXY`"),
    setting("tidemark.join.timeout.ms", Int, Some("100000"),
        "Both sides give up an edge's connection after this time without a byte. Each sends a heartbeat after 45 % \
         of it. A core of several brokers sends one after 12 %.")
        .valid(Range(1000, 3_600_000)),
    setting("tidemark.edge.copies.continue", Boolean, Some("true"),
        "Whether the copies of the link continue when their sources begin again. With `false` on either side, the copies \
         of users' topics stop until `mirror resume` decides.")
        .added_later(),
    setting("tidemark.edge.start.wait.ms", Int, Some("30000"),
        "How long the groups and queues of a starting edge wait for the core to say whether its data are an older image. \
         Connecting may take half of this time. With 0, they never wait, and an older image repeats finished work.")
        .valid(Range(0, 600_000)).added_later(),
    setting("tidemark.join.managed", Boolean, Some("false"),
        "Whether the core may configure the topics, routes, queues, users and MQTT of this site, and read its log. \
         Unless this is set, a token that replaces a managed machine turns it on.")
        .flag("--managed").added_later(),
    setting("tidemark.join.certificate", String, None,
        "The file in which an edge keeps the key and the certificate that its core issues. It is the default of \
         `ssl.keystore.location`.")
        .flag("--join-certificate FILE").added_later(),
    super::setting::for_topics("tidemark.link.mirror").added_later(),
    setting("tidemark.link.budget.daily.bytes", Long, Some("-1"),
        "The bytes that an edge's link may carry in a day of UTC, after which only topics with high priority travel. \
         With -1, there is no limit.")
        .valid(Min(-1)).dynamic().added_later(),
    setting("tidemark.link.budget.monthly.bytes", Long, Some("-1"),
        "The bytes that an edge's link may carry in a calendar month, with the same effect. With -1, there is no limit.")
        .valid(Min(-1)).dynamic().added_later(),
    setting("tidemark.link.compression", Boolean, Some("true"),
        "Whether the mirrors of the link compress what they send. `false` on either side turns that off.")
        .added_later(),
    setting("tidemark.expose", String, Some(""),
        "The services that this site offers, separated by commas: `NAME=HOST:PORT`, `kafka` or `kafka=write`.")
        .flag("--expose SERVICE"),
    setting("tidemark.import", String, Some(""),
        "The local ports that lead to services, separated by commas: `SITE/NAME=HOST:PORT` or `NAME=HOST:PORT`.")
        .flag("--import SERVICE=HOST:PORT"),
];
