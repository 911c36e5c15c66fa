//! The limits and timeouts of the bridge.

use std::{path::PathBuf, time::Duration};

use crate::{AllowedOrigin, Dialect, ReportAccess, SchemaRegistry, TrustedProxy, http::guard::Limits};

const TOTAL_BYTES_DEFAULT: usize = 16 * 1024 * 1024;

/// Settings of the bridge. Start from the default and change fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BridgeConfig {
    /// The maximum size of a body, before and after decompression. Default 1 MiB.
    pub body_bytes_max: usize,
    /// The memory for all uploads and bodies above 32 KiB until they are written. Further ones are rejected. Default 16
    /// MiB.
    pub large_bodies_total_bytes_max: usize,
    /// The memory for all responses above 64 KiB until they are sent, and for the decompressed records from which they
    /// are built. Further ones wait briefly and are then rejected. Default 16 MiB.
    pub large_responses_total_bytes_max: usize,
    /// The earlier name of `large_bodies_total_bytes_max`. It counts while that field has its default.
    #[deprecated = "use `large_bodies_total_bytes_max`"]
    pub bodies_bytes_max: usize,
    /// The earlier name of `large_responses_total_bytes_max`. It counts while that field has its default.
    #[deprecated = "use `large_responses_total_bytes_max`"]
    pub answers_bytes_max: usize,
    /// The maximum size of a request line with its headers. A read may add room for its cursors. Default 16 KiB.
    pub head_bytes_max: usize,
    /// The maximum size of a request target. A read may add room for its cursor. Default 4 KiB.
    pub target_bytes_max: usize,
    /// The maximum number of header lines. Default 100.
    pub headers_max: usize,
    /// The maximum number of open connections. A further one replaces an idle one, or gets a 503. Default 1,024.
    pub connections_max: usize,
    /// The time to receive a request's headers, and for a new connection to send its first byte. Default 10 s.
    pub head_timeout: Duration,
    /// The time to receive a body. In a bulk upload it limits each pause. Default 30 s.
    pub body_timeout: Duration,
    /// The announced time between a response and the next request. Default 75 s, because many devices send once a
    /// minute and a timeout of 60 s would close their connections just as they send.
    pub idle_timeout: Duration,
    /// How long a client may read nothing of its response. Default 30 s.
    pub write_timeout: Duration,
    /// How long a record may wait for its acknowledgement. Default 15 s.
    pub delivery_timeout: Duration,
    /// The longest that a reader may wait for records. Default 60 s.
    pub wait_max: Duration,
    /// The maximum size of the records in one response. The first record is always complete. Default 4 MiB.
    pub read_bytes_max: usize,
    /// The maximum number of records in one response. Default 10,000.
    pub read_records_max: usize,
    /// Origins of pages that may use the bridge, beside those of its own site. Default none.
    pub allowed_origins: Vec<AllowedOrigin>,
    /// Proxies whose `Forwarded` and `X-Forwarded-` headers are trusted. Default none.
    pub trusted_proxies: Vec<TrustedProxy>,
    /// How long running requests may take during a shutdown. Default 5 s.
    pub shutdown_timeout: Duration,
    /// The dialect of the routes below `/topics` and `/consumers`. Default Strimzi.
    pub rest_dialect: Dialect,
    /// The largest number of consumer instances. Default 1,000.
    pub consumers_max: usize,
    /// The time without a request after which a consumer instance expires. Default 5 min.
    pub consumer_timeout: Duration,
    /// The query parameters of a write that become record headers, beside `event`. Default none.
    pub query_headers: Vec<String>,
    /// Who may write with GET. Default nobody.
    pub reports: ReportAccess,
    /// Where the result lines of large uploads wait, in files without a name. Default the system's temporary directory.
    pub spool_directory: Option<PathBuf>,
    /// The number of tables that are downloaded at once. Default 4.
    pub downloads_max: usize,
    /// The registry with which downloads and filters decode Avro. Default none.
    pub schema_registry: Option<SchemaRegistry>,
}

#[allow(deprecated)]
impl Default for BridgeConfig {
    fn default() -> Self {
        Self {
            body_bytes_max: 1024 * 1024,
            large_bodies_total_bytes_max: TOTAL_BYTES_DEFAULT,
            large_responses_total_bytes_max: TOTAL_BYTES_DEFAULT,
            bodies_bytes_max: TOTAL_BYTES_DEFAULT,
            answers_bytes_max: TOTAL_BYTES_DEFAULT,
            head_bytes_max: 16 * 1024,
            target_bytes_max: 4 * 1024,
            headers_max: 100,
            connections_max: 1024,
            head_timeout: Duration::from_secs(10),
            body_timeout: Duration::from_secs(30),
            idle_timeout: Duration::from_secs(75),
            write_timeout: Duration::from_secs(30),
            delivery_timeout: Duration::from_secs(15),
            wait_max: Duration::from_secs(60),
            read_bytes_max: 4 * 1024 * 1024,
            read_records_max: 10_000,
            allowed_origins: Vec::new(),
            trusted_proxies: Vec::new(),
            shutdown_timeout: Duration::from_secs(5),
            rest_dialect: Dialect::default(),
            consumers_max: 1000,
            consumer_timeout: Duration::from_secs(300),
            query_headers: Vec::new(),
            reports: ReportAccess::default(),
            spool_directory: None,
            downloads_max: 4,
            schema_registry: None,
        }
    }
}

impl BridgeConfig {
    /// Takes over what was set under the earlier names.
    #[allow(deprecated)]
    pub(crate) fn with_earlier_names(self) -> Self {
        let either = |current, earlier| if current == TOTAL_BYTES_DEFAULT { earlier } else { current };
        Self {
            large_bodies_total_bytes_max: either(self.large_bodies_total_bytes_max, self.bodies_bytes_max),
            large_responses_total_bytes_max: either(self.large_responses_total_bytes_max, self.answers_bytes_max),
            ..self
        }
    }

    pub(crate) fn limits(&self) -> Limits {
        Limits {
            head_bytes_max: self.head_bytes_max,
            target_bytes_max: self.target_bytes_max,
            headers_max: self.headers_max,
            head_timeout: self.head_timeout,
            body_timeout: self.body_timeout,
            idle_timeout: self.idle_timeout,
            write_timeout: self.write_timeout,
        }
    }
}
