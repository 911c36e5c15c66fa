//! The allowed dependencies between modules and packages, the restrictions on third-party crates, and the exceptions.

/// The path prefixes that each module of `server/src` may import. A module without a row here fails the test.
pub const MODULES: &[(&str, &[&str])] = &[
    ("os", &[]),
    ("metrics", &[]),
    ("tasks", &["os::thread", "os::blocking", "metrics"]),
    ("metadata", &[]),
    ("auth", &["metadata"]),
    ("quota", &["metadata"]),
    ("log", &["os", "metrics"]),
    ("journal", &["os", "metrics"]),
    ("raft", &["os", "log", "journal", "metadata", "tasks", "metrics"]),
    ("transport", &["os", "auth::audit", "metrics", "tasks"]),
    ("partition", &["os", "log", "raft", "metadata", "metrics", "tasks"]),
    ("controller", &["os", "raft", "metadata", "metrics", "tasks"]),
    ("coordinator", &["os", "partition", "metadata", "metrics", "tasks"]),
    ("group", &["os", "coordinator", "partition", "metadata", "metrics", "tasks"]),
    ("queue", &["os", "group", "partition", "metrics", "tasks"]),
    ("txn", &["os", "coordinator", "partition", "metadata", "metrics", "tasks"]),
    (
        "api",
        &[
            "os::cached",
            "os::clock",
            "os::random",
            "auth",
            "quota",
            "controller",
            "coordinator::partition_for",
            "group",
            "queue",
            "txn",
            "partition",
            "metadata",
            "metrics",
            "tasks",
        ],
    ),
    ("net", &["os", "api", "auth", "metadata::ListenerEndpoint", "metrics", "tasks"]),
    ("config", EVERY_MODULE),
    ("node", EVERY_MODULE),
    ("lib", EVERY_MODULE),
];

const EVERY_MODULE: &[&str] = &[
    "os",
    "metrics",
    "tasks",
    "metadata",
    "auth",
    "quota",
    "log",
    "journal",
    "raft",
    "transport",
    "partition",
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
            "command",
            "acl mqtt",
            "device edge produce server",
            "clock",
            "cluster",
            "assembly",
            "managed",
            "consume quota",
            "backup cert export group health mirror partition queue route topic txn user",
            "connect log reading",
            "completion logging report signals",
            "filter_options",
            "client_file failure json",
            "address key_value mqtt_rules output progress separator socket time usage",
        ],
    ),
    (
        "bridge-http/src",
        include_str!("../../bridge-http/src/lib.rs"),
        &[
            "lib",
            "server",
            "admin console devices durable queues rest streams",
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
            "retention",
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
            "fuzz link operator",
            "core_role edge_role",
            "port site",
            "config overview",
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
            "connection file_logins hono",
            "broker login",
            "publisher sys",
            "clients session",
            "delivery",
            "retained",
            "identity socket",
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
        "server/devices/src",
        include_str!("../../server/devices/src/lib.rs"),
        &[
            "lib",
            "service",
            "login management uplink",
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
            "retry",
            "error",
            "hidden_bytes isolation kafka_error record stream tasks timestamp",
        ],
    ),
];

/// Each exception has a file, the path that it may import despite the rules, and the reason.
pub const EXCEPTIONS: &[(&str, &str, &str)] = &[
    ("server/src/log/mod.rs", "journal::LogEnd", "the journal writes the log's checkpoint type"),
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
    ("client/tls", &["tidemark-properties"]),
    ("client/web", &["tidemark-tls"]),
    (
        "client",
        &["tidemark-system", "tidemark-properties", "tidemark-record", "tidemark-tls", "tidemark-web", "tidemark-wire"],
    ),
    (
        "server",
        &["tidemark-system", "tidemark-properties", "tidemark-record", "tidemark-tls", "tidemark-web", "tidemark-wire"],
    ),
    ("client/query", &["tidemark-client", "tidemark-record", "tidemark-system"]),
    ("client/table", &["tidemark-client", "tidemark-query"]),
    ("client/operations", &["tidemark-client", "tidemark-query", "tidemark-record", "tidemark-system"]),
    ("server/gateway", &["tidemark-client", "tidemark-record", "tidemark-system"]),
    (
        "client/gateway",
        &["tidemark-server-gateway", "tidemark-client", "tidemark-record", "tidemark-system", "tidemark-tls"],
    ),
    (
        "server/devices",
        &[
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
        "bridge-http",
        &[
            "tidemark-link",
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
    ("mirror", &["tidemark-query", "tidemark-system", "tidemark-client", "tidemark-properties", "tidemark-record"]),
    ("mirror/link", &["tidemark-mirror", "tidemark-system", "tidemark-client", "tidemark-record"]),
    ("tests", &["tidemark-system", "tidemark-client", "tidemark-record"]),
];

/// Third-party crates that may be used only under these path prefixes.
pub const CONFINED: &[(&str, &[&str])] = &[
    (
        "kafka_protocol",
        &["client/src/", "client/wire/", "server/src/api/", "server/gateway/src/fake/", "tests/", "benches/"],
    ),
    ("openraft", &["server/src/raft/"]),
    ("memmap2", &["server/src/os/"]),
    ("crc32c", &["server/src/os/checksum.rs", "client/record/src/batch.rs"]),
    ("rustls", &["server/src/os/network/", "client/", "mirror/link/", "src/cert/", "tests/", "benches/"]),
    ("x509_parser", &["server/src/auth/", "client/", "src/cert/", "tests/"]),
    ("parquet", &["client/table/", "tests/"]),
    ("bcrypt", &["server/devices/src/password.rs"]),
    ("axum", &["bridge-http/"]),
    ("httparse", &["bridge-http/src/http/guard/", "server/gateway/src/websocket/"]),
];

/// Third-party crates that must not be used under these path prefixes.
pub const BANNED: &[(&str, &[&str])] = &[
    ("hyper", &["client/gateway/", "server/gateway/"]),
    ("tokio", &["server/src/log/", "server/src/journal/", "server/src/metadata/"]),
];

/// Vague words that may not be a file name or its last part.
pub const EMPTY_NAMES: &[&str] = &["util", "utils", "helper", "helpers", "common", "manager", "types", "misc"];

/// Longest file, without tests.
pub const PRODUCTION_LINES_MAX: usize = 600;
