//! The allowed dependencies between modules and packages, the restrictions on third-party crates, and the exceptions.

/// The crates of the broker. Each names the modules of the others as its own.
pub const BROKER: [&str; 3] = ["server/src/", "server/coordinators/src/", "server/storage/src/"];

/// The path prefixes that each module of the broker may import. A module without a row here fails the test.
pub const MODULES: &[(&str, &[&str])] = &[
    ("os", &[]),
    ("metrics", &[]),
    ("tasks", &["os::thread", "os::blocking", "metrics"]),
    ("metadata", &["os::planted"]),
    ("liveness", &[]),
    ("auth", &["metadata"]),
    ("quota", &["metadata"]),
    ("log", &["os", "metrics"]),
    ("journal", &["os", "metrics"]),
    ("raft", &["os", "liveness", "log", "journal", "metadata", "tasks", "metrics"]),
    ("transport", &["os", "liveness", "auth::audit", "metrics", "tasks"]),
    ("remote", &["os", "log", "tasks"]),
    ("tiering", &["os", "log", "raft", "remote", "partition", "controller", "metadata", "metrics"]),
    ("set_aside", &["os", "log", "raft", "remote", "metadata"]),
    ("partition", &["os", "log", "raft", "remote", "set_aside", "metadata", "metrics", "tasks"]),
    ("controller", &["os", "liveness", "raft", "metadata", "metrics", "tasks"]),
    ("coordinator", &["os", "partition", "metadata", "metrics", "tasks"]),
    ("group", &["os", "coordinator", "partition", "set_aside", "metadata", "metrics", "tasks"]),
    ("queue", &["os", "group", "partition", "metrics", "tasks"]),
    ("txn", &["os", "coordinator", "partition", "metadata", "metrics", "tasks"]),
    (
        "api",
        &[
            "os::cached",
            "os::clock",
            "os::random",
            "auth",
            "liveness",
            "quota",
            "controller",
            "coordinator::partition_for",
            "remote",
            "set_aside",
            "tiering",
            "group",
            "queue",
            "txn",
            "partition",
            "metadata",
            "metrics",
            "tasks",
        ],
    ),
    ("net", &["os", "liveness", "api", "auth", "metadata::ListenerEndpoint", "metrics", "tasks"]),
    ("config", EVERY_MODULE),
    ("node", EVERY_MODULE),
    ("fixtures", EVERY_MODULE),
    ("lib", EVERY_MODULE),
];

const EVERY_MODULE: &[&str] = &[
    "os",
    "metrics",
    "tasks",
    "metadata",
    "auth",
    "liveness",
    "quota",
    "log",
    "journal",
    "raft",
    "transport",
    "partition",
    "remote",
    "set_aside",
    "tiering",
    "controller",
    "coordinator",
    "group",
    "queue",
    "txn",
    "api",
    "net",
    "config",
    "node",
];

/// The modules of the other crates, from the top down. A module may import only those in later rows. The text of
/// `lib.rs` says where the names are from that the crate exports.
pub const LAYERS: &[(&str, &str, &[&str])] = &[
    (
        "src",
        include_str!("../../src/lib.rs"),
        &[
            "lib main",
            "arguments",
            "command",
            "edge",
            "acl mqtt",
            "device produce server",
            "clock",
            "cluster",
            "topic",
            "consume quota",
            "backup cert export group health mirror partition queue route table txn user",
            "store",
            "connect deletion log",
            "completion logging report signals",
            "filter_options",
            "json",
            "key_value output progress separator single_replicas table_options time written_position",
        ],
    ),
    (
        "bridge-http/src",
        include_str!("../../bridge-http/src/lib.rs"),
        &[
            "lib",
            "server",
            "admin console devices durable iceberg queues rest streams",
            "upload",
            "bridge",
            "records",
            "config",
            "http",
        ],
    ),
    (
        "mirror/src",
        include_str!("../../mirror/src/lib.rs"),
        &[
            "lib",
            "failover",
            "mm2 route verify",
            "flow status",
            "relay",
            "exact",
            "lifetime retention",
            "config discovery fetch_size hold log_view settings store",
            "metrics",
            "health",
            "backoff bandwidth fingerprint history lookup pace permission planted report selection",
        ],
    ),
    (
        "mirror/link/src",
        include_str!("../../mirror/link/src/lib.rs"),
        &[
            "lib",
            "copies",
            "fuzz link operator",
            "core_role edge_role",
            "site_log",
            "port site",
            "backends",
            "config early_stream overview",
            "message proxy tls token",
            "mux packed rows",
            "host",
            "settings",
            "key",
            "error tasks",
        ],
    ),
    (
        "server/mqtt/src",
        include_str!("../../server/mqtt/src/lib.rs"),
        &[
            "lib",
            "fuzz port",
            "admin",
            "bridge sites",
            "connection file_logins history hono",
            "broker login",
            "publisher sys",
            "clients live session",
            "delivery",
            "retained",
            "full identity socket table",
            "services",
            "config former_rules message refused",
            "mosquitto",
            "policy",
            "packet permission rules",
            "name timer totals",
            "refusal signal",
        ],
    ),
    (
        "server/amqp/src",
        include_str!("../../server/amqp/src/lib.rs"),
        &[
            "lib",
            "fuzz port",
            "amqp stomp",
            "connection",
            "links",
            "router",
            "outlet",
            "message",
            "address",
            "fault",
            "value",
        ],
    ),
    (
        "server/devices/src",
        include_str!("../../server/devices/src/lib.rs"),
        &[
            "lib",
            "service",
            "applications login management uplink",
            "devices",
            "commands",
            "activity",
            "password registry",
            "config schema",
            "names",
            "error listeners",
        ],
    ),
    (
        "client/src",
        include_str!("../../client/src/lib.rs"),
        &[
            "lib",
            "compacted_table queue",
            "append",
            "producer",
            "consumer",
            "reader",
            "admin fake_broker",
            "coordinator",
            "mirror_link",
            "client",
            "cluster",
            "connection",
            "config",
            "connector",
            "security",
            "retry turns",
            "error",
            "address hidden_bytes isolation kafka_error record stream tasks timestamp",
        ],
    ),
];

/// Each exception has a file, the path that it may import despite the rules, and the reason.
pub const EXCEPTIONS: &[(&str, &str, &str)] = &[
    ("server/storage/src/log/mod.rs", "journal::LogEnd", "the journal writes the log's checkpoint type"),
    (
        "server/src/api/reply.rs",
        "os::disk::SharedFile",
        "a response holds ranges of segments, so that they are sent without a copy",
    ),
];

/// The workspace packages that each package may depend on.
pub const PACKAGES: &[(&str, &[&str])] = &[
    ("client/system", &[]),
    ("client/record", &[]),
    ("client/properties", &[]),
    ("client/wire", &["tidemark-record"]),
    ("client/messages", &["tidemark-wire"]),
    ("client/jobs", &["tidemark-system", "tidemark-wire"]),
    ("client/tls", &["tidemark-properties", "tidemark-record"]),
    ("client/web", &["tidemark-tls"]),
    ("client/store", &["tidemark-system", "tidemark-web"]),
    (
        "client",
        &["tidemark-system", "tidemark-properties", "tidemark-record", "tidemark-tls", "tidemark-web", "tidemark-wire"],
    ),
    (
        "server/storage",
        &[
            "tidemark-tls",
            "tidemark-web",
            "tidemark-store",
            "tidemark-system",
            "tidemark-properties",
            "tidemark-record",
            "tidemark-wire",
        ],
    ),
    (
        "server/coordinators",
        &[
            "tidemark-jobs",
            "tidemark-storage",
            "tidemark-messages",
            "tidemark-store",
            "tidemark-system",
            "tidemark-record",
            "tidemark-wire",
        ],
    ),
    (
        "server",
        &[
            "tidemark-jobs",
            "tidemark-coordinators",
            "tidemark-storage",
            "tidemark-messages",
            "tidemark-store",
            "tidemark-system",
            "tidemark-properties",
            "tidemark-record",
            "tidemark-tls",
            "tidemark-web",
            "tidemark-wire",
        ],
    ),
    ("client/query", &["tidemark-client", "tidemark-record", "tidemark-system"]),
    ("client/table", &["tidemark-client", "tidemark-query"]),
    (
        "client/operations",
        &[
            "tidemark-store",
            "tidemark-client",
            "tidemark-messages",
            "tidemark-query",
            "tidemark-record",
            "tidemark-system",
        ],
    ),
    ("server/gateway", &["tidemark-jobs", "tidemark-client", "tidemark-record", "tidemark-system"]),
    (
        "bridge-http/gateway",
        &["tidemark-server-gateway", "tidemark-client", "tidemark-record", "tidemark-system", "tidemark-tls"],
    ),
    (
        "server/devices",
        &[
            "tidemark-messages",
            "tidemark-jobs",
            "tidemark-server-gateway",
            "tidemark-query",
            "tidemark-client",
            "tidemark-tls",
            "tidemark-record",
            "tidemark-system",
        ],
    ),
    (
        "server/mqtt",
        &[
            "tidemark-jobs",
            "tidemark-devices",
            "tidemark-server-gateway",
            "tidemark-properties",
            "tidemark-tls",
            "tidemark-client",
            "tidemark-record",
            "tidemark-system",
        ],
    ),
    (
        "server/amqp",
        &[
            "tidemark-jobs",
            "tidemark-devices",
            "tidemark-server-gateway",
            "tidemark-query",
            "tidemark-client",
            "tidemark-record",
            "tidemark-system",
        ],
    ),
    (
        "bridge-http",
        &[
            "tidemark-link",
            "tidemark-messages",
            "tidemark-operations",
            "tidemark-devices",
            "tidemark-gateway",
            "tidemark-server-gateway",
            "tidemark-query",
            "tidemark-table",
            "tidemark-system",
            "tidemark-client",
            "tidemark-record",
        ],
    ),
    (
        "mirror",
        &[
            "tidemark-jobs",
            "tidemark-query",
            "tidemark-system",
            "tidemark-client",
            "tidemark-properties",
            "tidemark-record",
            "tidemark-table",
        ],
    ),
    ("mirror/link", &["tidemark-jobs", "tidemark-mirror", "tidemark-system", "tidemark-client", "tidemark-record"]),
    (
        "server/failure",
        &[
            "tidemark-link",
            "tidemark-mirror",
            "tidemark-operations",
            "tidemark-table",
            "tidemark-query",
            "tidemark-client",
            "tidemark-store",
        ],
    ),
    (
        "server/export",
        &[
            "tidemark-operations",
            "tidemark-failure",
            "tidemark-link",
            "tidemark-storage",
            "tidemark-table",
            "tidemark-query",
            "tidemark-client",
            "tidemark-store",
            "tidemark-record",
            "tidemark-system",
        ],
    ),
    (
        "server/authority",
        &["tidemark-failure", "tidemark-storage", "tidemark-client", "tidemark-properties", "tidemark-tls"],
    ),
    ("tests", &["tidemark-store", "tidemark-system", "tidemark-client", "tidemark-record"]),
];

/// Third-party crates that may be used only under these path prefixes.
pub const CONFINED: &[(&str, &[&str])] = &[
    (
        "kafka_protocol",
        &[
            "client/src/",
            "client/wire/",
            "client/messages/",
            "server/src/api/",
            "server/gateway/src/fake/",
            "tests/",
            "benches/",
        ],
    ),
    ("openraft", &["server/storage/src/raft/"]),
    ("memmap2", &["server/storage/src/os/"]),
    ("crc32c", &["server/storage/src/os/checksum.rs", "client/record/src/batch.rs"]),
    (
        "rustls",
        &[
            "server/storage/src/os/network/",
            "client/",
            "mirror/link/",
            "server/authority/",
            "src/cert/",
            "tests/",
            "benches/",
        ],
    ),
    ("x509_parser", &["server/src/auth/", "client/", "server/authority/", "src/cert/", "tests/"]),
    ("parquet", &["client/table/", "tests/"]),
    ("apache_avro", &["server/export/src/iceberg/", "tests/"]),
    ("object_store", &["client/store/"]),
    ("bcrypt", &["server/devices/src/password.rs"]),
    ("axum", &["bridge-http/"]),
    ("httparse", &["bridge-http/src/http/guard/", "server/gateway/src/websocket/"]),
];

/// Third-party crates that must not be used under these path prefixes.
pub const BANNED: &[(&str, &[&str])] = &[
    ("hyper", &["bridge-http/gateway/", "server/gateway/"]),
    ("tokio", &["server/storage/src/log/", "server/storage/src/journal/", "server/storage/src/metadata/"]),
];

/// Our traits whose defaults are what most implementations want. All other defaults exist only for the programs that
/// were written against a release, so our own implementations must have every method.
pub const TRAITS_WITH_REAL_DEFAULTS: &[&str] = &["Call", "File", "RaftTransport", "SharedSort"];

/// The implementations under these paths serve only tests, and may leave methods out.
pub const TEST_DOUBLES: &[&str] = &[
    "server/gateway/src/fake/",
    "server/storage/src/os/disk/cut/",
    "server/storage/src/os/disk/sim",
    "tests/",
    "benches/",
];

/// The requests that `client/wire` declares. Every crate depends on it, so new ones go to `client/messages`, unless the
/// client's own types send them.
pub const REQUESTS_IN_WIRE: usize = 59;

/// Vague words that may not be a file name or its last part.
pub const EMPTY_NAMES: &[&str] = &["util", "utils", "helper", "helpers", "common", "manager", "types", "misc"];

/// Longest file, without tests.
pub const PRODUCTION_LINES_MAX: usize = 600;
