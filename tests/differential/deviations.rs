//! The few requests that Tidemark deliberately answers differently from Kafka 4.4.0 (see docs/bad-input.md and
//! docs/differences.md). Both outcomes are asserted, so that neither can change unnoticed.
//!
//! `stories` has the requests with equal responses, and `allowed` the fields that may differ.

use std::time::Duration;

use bytes::Bytes;
use harness::requests::alter_request;
use kafka_protocol::messages::{
    CreatePartitionsRequest, MetadataRequest, create_partitions_request::CreatePartitionsTopic,
};
use tidemark_record::{BatchBuilder, Compression};

use crate::{
    peer::Peer,
    stories::{
        coordinated,
        producing::{self, T0, batch, packed, to_partition, with_header},
        raw::with,
    },
    tree::Leaves,
};

/// The outcome of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// A response whose error codes are all this one.
    Code(i16),
    /// Any response.
    Answered,
    /// The connection was closed.
    Closed,
    /// Neither a response nor a close.
    Silence,
}

/// A request with its expected outcome on each broker.
pub struct Deviation {
    pub case: &'static str,
    ask: Probe,
    pub kafka: Outcome,
    pub ours: Outcome,
    /// The rule that requires Tidemark's outcome.
    pub rule: &'static str,
}

enum Probe {
    /// A Metadata request's version and body.
    Metadata(i16, &'static [u8]),
    /// A whole request's header and body.
    Raw(&'static [u8]),
    /// Records to a topic of its own with this `cleanup.policy`.
    Produce(&'static str, fn() -> Option<Bytes>),
    /// Anything else, under the case's name.
    Other(fn(&mut Peer, &str)),
}

use Outcome::{Answered, Closed, Code, Silence};
use Probe::{Metadata, Other, Produce, Raw};

const UNKNOWN_SERVER_ERROR: Outcome = Code(-1);
const STORED: Outcome = Code(0);
const INVALID_RECORD: Outcome = Code(87);

/// A malformed request, on which Tidemark closes the connection (rows K5 and K6).
const fn malformed(case: &'static str, ask: Probe, rule: &'static str) -> Deviation {
    Deviation { case, ask, kafka: Answered, ours: Closed, rule }
}

/// All deliberate differences.
pub const DEVIATIONS: &[Deviation] = &[
    malformed(
        "an array count of -2",
        Metadata(1, &[0xff, 0xff, 0xff, 0xfe]),
        "K5: the count is invalid, because only -1 means null",
    ),
    malformed(
        "a compact count above 31 bits",
        Metadata(9, &[0, 0xff, 0xff, 0xff, 0xff, 0x7f, 1, 0, 0, 0]),
        "K5: the count exceeds the remaining bytes; Kafka reads it as negative",
    ),
    malformed("a name that is not UTF-8", Metadata(1, &[0, 0, 0, 1, 0, 2, 0xc3, 0x28]), "K5: bad UTF-8"),
    malformed(
        "a client id that is not UTF-8",
        Raw(&[0, 3, 0, 1, 0, 0, 0, 7, 0, 2, 0xc3, 0x28, 0, 0, 0, 0]),
        "K5: bad UTF-8",
    ),
    malformed("a tag twice", Metadata(9, &[0, 1, 1, 0, 0, 2, 50, 1, 1, 50, 1, 1]), "K6: duplicate tags"),
    malformed("tags out of order", Metadata(9, &[0, 1, 1, 0, 0, 2, 60, 1, 1, 50, 1, 1]), "K6: unordered tags"),
    Deviation {
        case: "an undefined codec",
        ask: Produce("delete", || Some(with_header(&batch(3), 22, &[5]))),
        kafka: UNKNOWN_SERVER_ERROR,
        ours: Code(76),
        rule: "K12; Kafka fails inside (IllegalArgumentException)",
    },
    Deviation {
        case: "packed records that are damaged",
        ask: Produce("delete", || Some(damaged())),
        kafka: UNKNOWN_SERVER_ERROR,
        ours: STORED,
        rule: "decompression costs more than all other work on a batch, so it happens only if a rule or tidemark.validate.compressed needs it; the checksum proves that the batch arrived as sent",
    },
    Deviation {
        case: "a record more than was packed",
        ask: Produce("delete", || {
            let counted = with_header(&packed(20, Compression::Gzip), 57, &21_i32.to_be_bytes());
            Some(with_header(&counted, 23, &20_i32.to_be_bytes()))
        }),
        kafka: INVALID_RECORD,
        ours: STORED,
        rule: "K13 checks the record count only in uncompressed batches, for the same reason",
    },
    Deviation {
        case: "packed records that are damaged, to a compacted topic",
        ask: Produce("compact", || Some(damaged())),
        kafka: UNKNOWN_SERVER_ERROR,
        ours: INVALID_RECORD,
        rule: "K16: a batch that must be decompressed and cannot be gets INVALID_RECORD; Kafka fails with a ZipException",
    },
    Deviation {
        case: "a bomb, to a compacted topic",
        ask: Produce("compact", || Some(bomb())),
        kafka: STORED,
        ours: INVALID_RECORD,
        rule: "K16: decompression stops at 64 MiB",
    },
    Deviation {
        case: "an operation 9 on a config",
        ask: Other(operate),
        kafka: UNKNOWN_SERVER_ERROR,
        ours: Code(42),
        rule: "Kafka fails with a NullPointerException; elsewhere it returns INVALID_REQUEST for a value out of range",
    },
    Deviation {
        case: "a topic grown to a million partitions",
        ask: Other(grow),
        kafka: Code(44),
        ours: Code(37),
        rule: "K21; releases have refused it with this code, which Kafka uses for other invalid counts",
    },
    Deviation {
        case: "a sequence that an aborted transaction had",
        ask: Other(coordinated::repeat),
        kafka: STORED,
        ours: Code(45),
        rule: "an acknowledged batch must be stored; Kafka treats it as a duplicate and writes nothing, although no producer retries an aborted batch",
    },
    Deviation {
        case: "null records",
        ask: Produce("delete", || None),
        kafka: Silence,
        ours: INVALID_RECORD,
        rule: "a request that is never answered holds its connection for ever; Kafka fails inside (NullPointerException)",
    },
];

/// How long to wait before concluding that no response is coming.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Sends all requests and returns the deviations from the table.
pub fn differences(ours: &mut Peer, theirs: &mut Peer) -> Vec<String> {
    let mut out = Vec::new();
    for row in DEVIATIONS {
        for (peer, broker, expected) in [(&mut *ours, "Tidemark", row.ours), (&mut *theirs, "Kafka", row.kafka)] {
            row.ask(peer);
            let response = &peer.responses[row.case];
            if !expected.fits(response) {
                out.push(format!("{}: {broker} should give {expected:?} ({}), but: {response:#?}", row.case, row.rule));
            }
        }
    }
    out
}

impl Deviation {
    fn ask(&self, peer: &mut Peer) {
        match self.ask {
            Metadata(version, body) => {
                peer.ask_bytes::<MetadataRequest>(self.case, &with(3, version, body), version);
            }
            Raw(request) => {
                peer.ask_bytes::<MetadataRequest>(self.case, request, 1);
            }
            Produce(policy, records) => {
                let topic = self.case.replace(' ', "-").replace(',', "");
                producing::create(peer, &topic, 1, &[("cleanup.policy", policy)]);
                let records = records();
                peer.set_timeout(if records.is_none() { TIMEOUT } else { crate::peer::TIMEOUT });
                let request = to_partition(peer, &topic, 0, records);
                peer.ask(self.case, &request, 9);
            }
            Other(ask) => ask(peer, self.case),
        }
    }
}

impl Outcome {
    fn fits(self, response: &Leaves) -> bool {
        let outcome = response["outcome"].as_str();
        let codes = response.iter().filter(|(path, _)| path.ends_with("error_code")).map(|(_, code)| code.parse());
        let codes: Vec<Option<i16>> = codes.map(Result::ok).collect();
        match self {
            Closed => outcome == "closed",
            Silence => outcome.starts_with("neither"),
            Answered => outcome.starts_with("answered"),
            Code(code) => outcome.starts_with("answered") && codes == vec![Some(code); codes.len().max(1)],
        }
    }
}

fn damaged() -> Bytes {
    with_header(&packed(20, Compression::Gzip), 61, &[0xff, 0x55, 0xaa])
}

/// A small batch that decompresses to 65 MiB.
fn bomb() -> Bytes {
    let mut builder = BatchBuilder::new().compression(Compression::Gzip, None);
    builder.append_plain(T0, Some(b"key"), Some(&vec![0; 65 << 20]));
    builder.build().expect("the default level")
}

fn operate(peer: &mut Peer, case: &str) {
    producing::create(peer, "operated", 1, &[]);
    let mut request = alter_request((2, &peer.text("operated")), "retention.ms", Some("1"));
    request.resources[0].configs[0].config_operation = 9;
    peer.ask(case, &request, 1);
}

fn grow(peer: &mut Peer, case: &str) {
    producing::create(peer, "grown", 1, &[]);
    let topic =
        CreatePartitionsTopic::default().with_name(peer.topic("grown")).with_count(1_000_000).with_assignments(None);
    let request = CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    // Only validate, because some versions of Kafka return an error but still create ten thousand of them.
    peer.ask(case, &request.with_validate_only(true), 3);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outcome_fits_its_own_result_only() {
        let leaves = |leaves: &[(&str, &str)]| {
            leaves.iter().map(|(path, value)| ((*path).to_owned(), (*value).to_owned())).collect::<Leaves>()
        };
        let code = |code: &str| leaves(&[("outcome", "answered, 0 bytes behind"), ("topics[0].error_code", code)]);
        let closed = leaves(&[("outcome", "closed")]);
        let silence = leaves(&[("outcome", "neither an answer nor a close")]);
        for (outcome, fitting) in [(Code(87), code("87")), (Closed, closed.clone()), (Silence, silence.clone())] {
            for response in [&code("87"), &code("0"), &code("-87"), &closed, &silence] {
                assert_eq!(outcome.fits(response), *response == fitting, "{outcome:?} {response:?}");
            }
        }
        assert!(Answered.fits(&code("0")) && !Answered.fits(&closed) && !Answered.fits(&silence));
        assert!(!Code(0).fits(&leaves(&[("outcome", "answered, 0 bytes behind")])), "an answer without any code");
    }
}
