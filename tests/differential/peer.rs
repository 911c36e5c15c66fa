//! One of the two compared brokers. Every response is stored under the name of its case.
//!
//! Values that a broker may choose freely (ids, its address, the time) are replaced by placeholders. See
//! [`Peer::meaning`].

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use bytes::Bytes;
use harness::{Connection, encode_request, now_ms, requests::metadata_request, until};
use kafka_protocol::{
    messages::{
        ApiKey, ApiVersionsRequest, BrokerId, DescribeGroupsRequest, FindCoordinatorRequest, GroupId,
        ListOffsetsRequest, MetadataRequest, MetadataResponse, TopicName,
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
    },
    protocol::{Request, StrBytes},
};
use uuid::Uuid;

use crate::tree::{self, Leaves};

/// A number within this many milliseconds of the current time is treated as a timestamp.
const NOW_MS: i64 = 6 * 60 * 60 * 1000;
/// How long a broker may take for a response.
pub const TIMEOUT: Duration = Duration::from_secs(20);

/// A connection to a broker and its recorded responses.
pub struct Peer {
    address: SocketAddr,
    connection: Connection,
    prefix: String,
    topic_names: BTreeMap<String, String>,
    producer_ids: BTreeMap<String, usize>,
    member_ids: BTreeMap<String, usize>,
    base_epoch: i32,
    /// Case → its response's leaves.
    pub responses: BTreeMap<String, Leaves>,
}

/// An extra field in each recorded response for outcomes such as a closed connection.
const OUTCOME: &str = "outcome";

impl Peer {
    /// `prefix` goes before every topic's name and is taken off again in answers.
    pub fn new(address: SocketAddr, prefix: &str) -> Self {
        Self {
            address,
            connection: connect(address),
            prefix: prefix.to_owned(),
            topic_names: BTreeMap::new(),
            producer_ids: BTreeMap::new(),
            member_ids: BTreeMap::new(),
            base_epoch: 0,
            responses: BTreeMap::new(),
        }
    }

    /// A topic's real name.
    pub fn topic(&self, name: &str) -> TopicName {
        TopicName(self.text(name))
    }

    /// A topic's real name where a protocol field is a plain string.
    pub fn text(&self, name: &str) -> StrBytes {
        StrBytes::from_string(format!("{}{name}", self.prefix))
    }

    /// The leader epoch that new partitions have here, plus `by`.
    pub fn epoch(&self, by: i32) -> i32 {
        self.base_epoch + by
    }

    /// How long to wait for answers from now on.
    pub fn set_timeout(&mut self, limit: Duration) {
        self.connection.set_timeout(limit);
    }

    /// Waits for a transaction's coordinator, which Kafka creates on first use. Returns at once if the broker does not
    /// support transactions.
    pub fn await_coordinator(&mut self, transactional_id: &str) {
        let served = self.prepare(&ApiVersionsRequest::default(), 0).api_keys;
        if !served.iter().any(|api| api.api_key == ApiKey::AddPartitionsToTxn as i16) {
            return;
        }
        let keys = vec![StrBytes::from_string(transactional_id.to_owned())];
        let request = FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(keys);
        until("a coordinator", || {
            let response = self.prepare(&request, 4);
            response.coordinators.iter().all(|found| found.error_code == 0)
        });
    }

    /// Asks for the coordinator of a group until there is one that knows the group.
    pub fn await_group(&mut self, group: &str) {
        let (name, id) = (self.text(group), GroupId(self.text(group)));
        let find = FindCoordinatorRequest::default().with_coordinator_keys(vec![name]);
        let describe = DescribeGroupsRequest::default().with_groups(vec![id]);
        until("a group's coordinator", || {
            let found = self.prepare(&find, 4);
            found.coordinators[0].error_code == 0 && self.prepare(&describe, 5).groups[0].error_code == 0
        });
    }

    /// Sends a request on a connection of its own, whose answer may depend on others.
    pub fn begin<R: Request>(&self, request: &R, version: i16) -> PendingRequest<R> {
        let mut connection = connect(self.address);
        connection.send(&harness::frame(&encode_request(request, version, 7))).expect("it listens");
        PendingRequest { connection, version, request: std::marker::PhantomData }
    }

    /// Waits for the pending response and records it.
    pub fn finish<R: Request<Response: std::fmt::Debug>>(
        &mut self,
        case: &str,
        mut begun: PendingRequest<R>,
    ) -> R::Response {
        let bytes = begun.connection.read_frame().unwrap_or_else(|error| panic!("{case}: {} {error}", self.address));
        let bytes = bytes.unwrap_or_else(|| panic!("{case}: {} closed", self.address));
        self.record_response::<R>(case, &bytes, begun.version)
    }

    /// Sends a request, and stores and returns the response. Returns `None` if the broker closed the connection.
    pub fn ask<R: Request<Response: std::fmt::Debug>>(
        &mut self,
        case: &str,
        request: &R,
        version: i16,
    ) -> Option<R::Response> {
        self.ask_bytes::<R>(case, &encode_request(request, version, 7), version)
    }

    /// Like [`Self::ask`], for a raw request including its header.
    pub fn ask_bytes<R: Request<Response: std::fmt::Debug>>(
        &mut self,
        case: &str,
        request: &[u8],
        version: i16,
    ) -> Option<R::Response> {
        let bytes = match self.connection.exchange(request) {
            Ok(Some(bytes)) => bytes,
            missing => {
                self.connection = connect(self.address);
                let outcome = if missing.is_ok() { "closed" } else { "neither an answer nor a close" };
                self.keep(case, Leaves::from([(OUTCOME.to_owned(), outcome.to_owned())]));
                return None;
            }
        };
        assert_eq!(bytes.get(..4), request.get(4..8), "{case}: correlation id");
        Some(self.record_response::<R>(case, &bytes, version))
    }

    fn record_response<R: Request<Response: std::fmt::Debug>>(
        &mut self,
        case: &str,
        bytes: &Bytes,
        version: i16,
    ) -> R::Response {
        let decoded = harness::connection::decode_response::<R>(bytes.clone(), version);
        let (response, rest) = decoded.unwrap_or_else(|error| panic!("{case}: {} {error}: {bytes:?}", self.address));
        self.keep_text(case, &format!("{response:?}"), rest.len());
        response
    }

    /// Records a response from its `Debug` text and the number of bytes that followed it.
    pub fn keep_text(&mut self, case: &str, response: &str, trailing_len: usize) {
        let tree = tree::parse(response);
        tree.pairs("topic_id", "name", &mut |id, name| {
            if !id.starts_with("00000000-") && name != "None" {
                self.topic_names.insert(id.to_owned(), name.replace(&self.prefix, ""));
            }
        });
        let mut leaves = tree.leaves(|field, value| self.meaning(field, value));
        leaves.insert(OUTCOME.to_owned(), format!("answered, {trailing_len} bytes behind"));
        self.keep(case, leaves);
    }

    /// Sends a request that must not be answered, and keeps whether the connection still serves afterwards.
    pub fn send_without_response<R: Request>(&mut self, case: &str, request: &R, version: i16) {
        let sent = self.connection.send(&harness::frame(&encode_request(request, version, 7)));
        let probe = encode_request(&MetadataRequest::default().with_topics(Some(Vec::new())), 4, 8);
        let response = sent.and_then(|()| self.connection.exchange(&probe));
        let outcome = match response {
            Ok(Some(bytes)) => format!("next answer has correlation id {:02x?}", &bytes[..4]),
            Ok(None) => {
                self.connection = connect(self.address);
                "closed".to_owned()
            }
            Err(error) => panic!("{case}: {error}"),
        };
        self.keep(case, Leaves::from([(OUTCOME.to_owned(), outcome)]));
    }

    /// Sends raw bytes as they are, no length in front, and keeps whether the broker closed.
    pub fn send_raw(&mut self, case: &str, bytes: &[u8]) {
        let mut connection = connect(self.address);
        let response = connection.send(bytes).map(|()| connection.read_frame());
        let outcome = match response {
            Ok(Ok(Some(bytes))) => format!("answered {:02x?}", &bytes[..]),
            Ok(Ok(None)) | Err(_) => "closed".to_owned(),
            Ok(Err(error)) => format!("neither answer nor close: {error}"),
        };
        self.keep(case, Leaves::from([(OUTCOME.to_owned(), outcome)]));
    }

    /// Sends a setup request whose response is not compared.
    pub fn prepare<R: Request>(&mut self, request: &R, version: i16) -> R::Response {
        self.connection.ask(request, version)
    }

    /// Metadata of one topic, when its `partitions` partitions have leaders. Creation reaches a broker a moment later.
    pub fn await_topic(&mut self, name: &str, partitions: usize) -> Uuid {
        let request = metadata_request(&self.topic(name));
        let (id, epoch) = harness::eventually("the topic has leaders", TIMEOUT, || {
            let response: MetadataResponse = self.connection.ask(&request, 12);
            let topic = response.topics.first()?;
            let led = topic
                .partitions
                .iter()
                .filter(|partition| partition.leader_id.0 >= 0 && partition.error_code == 0)
                .count();
            (topic.error_code == 0 && led == partitions).then(|| (topic.topic_id, topic.partitions[0].leader_epoch))
        });
        // Kafka shows a leader before that broker knows that it is one.
        let requested = (0..partitions)
            .map(|index| ListOffsetsPartition::default().with_partition_index(index as i32).with_timestamp(-2));
        let requested = ListOffsetsTopic::default().with_name(self.topic(name)).with_partitions(requested.collect());
        let requested = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![requested]);
        until("the leader is ready", || {
            let response = self.connection.ask(&requested, 3);
            response.topics[0].partitions.iter().all(|partition| partition.error_code == 0)
        });
        self.base_epoch = epoch;
        self.topic_names.insert(id.to_string(), name.to_owned());
        id
    }

    fn keep(&mut self, case: &str, leaves: Leaves) {
        let before = self.responses.insert(case.to_owned(), leaves);
        assert!(before.is_none(), "two cases are named {case}");
    }

    /// Replaces a value that brokers may choose with a placeholder.
    fn meaning(&mut self, field: &str, value: &str) -> String {
        let number = value.parse::<i64>().ok();
        match (field, number) {
            ("throttle_time_ms" | "host" | "port" | "cluster_id" | "log_dir", _) => format!("<{field}>"),
            _ if (field.ends_with("error_message") || field == "documentation") && value != "None" => {
                format!("<{field}>")
            }
            ("topic_id", _) if self.topic_names.contains_key(value) => format!("<id of {}>", self.topic_names[value]),
            // The ids that the tests choose are the same on both brokers.
            ("producer_id", Some(0..990_000 | 991_000..)) => {
                let next = self.producer_ids.len();
                format!("<producer {}>", self.producer_ids.entry(value.to_owned()).or_insert(next))
            }
            ("member_id", _) if is_kafkas_uuid(value) => {
                let next = self.member_ids.len();
                format!("<member {}>", self.member_ids.entry(value.to_owned()).or_insert(next))
            }
            ("member_id" | "leader", _) if is_given_out(value) => {
                let next = self.member_ids.len();
                let (client, _) = value.split_at(value.len() - UUID_LEN);
                format!("{client}<member {}>", self.member_ids.entry(value.to_owned()).or_insert(next))
            }
            ("session_id", Some(1..)) => "<session>".to_owned(),
            // The epoch is an offset of the metadata log, which grows by itself.
            ("total_bytes" | "usable_bytes" | "finalized_features_epoch", Some(0..)) => format!("<{field}>"),
            (_, Some(epoch @ 0..)) if field.ends_with("leader_epoch") || field == "epoch" => {
                format!("<first epoch {:+}>", epoch - i64::from(self.base_epoch))
            }
            (_, Some(time)) if (time - now_ms()).abs() < NOW_MS => "<now>".to_owned(),
            _ => value.replace(&self.prefix, ""),
        }
    }
}

/// Bytes of an id in its usual form.
const UUID_LEN: usize = 36;

/// Whether this is an id in the form in which Kafka writes them: 22 characters of base 64.
fn is_kafkas_uuid(value: &str) -> bool {
    value.len() == 22 && value.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

/// Whether a broker generated this member id.
fn is_given_out(member_id: &str) -> bool {
    let at = member_id.len().saturating_sub(UUID_LEN);
    member_id.get(at..).is_some_and(|id| id.len() == UUID_LEN && Uuid::parse_str(id).is_ok())
}

/// A request whose answer is waited for later, on a connection of its own.
pub struct PendingRequest<R> {
    connection: Connection,
    version: i16,
    request: std::marker::PhantomData<R>,
}

fn connect(address: SocketAddr) -> Connection {
    let connection = Connection::open(address);
    connection.set_timeout(TIMEOUT);
    connection
}
