//! Properties files, and the names and selections that follow from them.

use super::{file::MirrorMakerFile, properties::KeyUse};

const BASE: &str = "clusters = A, B, C\nA.bootstrap.servers = a:1, SSL://a:2\nB.bootstrap.servers = b:1\n\
                    C.bootstrap.servers = c:1\nA->B.enabled = TRUE\n";

fn parse(lines: &str) -> MirrorMakerFile {
    MirrorMakerFile::parse(format!("{BASE}{lines}").as_bytes(), &[]).unwrap()
}

/// Returns the names under which the flow A->B copies these topics.
fn copies(lines: &str, topics: &str) -> String {
    let file = parse(lines);
    let selection = &file.flows.iter().find(|flow| flow.name() == "A->B").unwrap().selection;
    let selected = topics.split(' ').filter(|topic| selection.contains(topic));
    selected.map(|topic| selection.copy_of(topic)).collect::<Vec<_>>().join(" ")
}

#[test]
fn the_default_policy_adds_the_alias_and_avoids_cycles_and_internal_topics() {
    assert_eq!(copies("", "t C.t B.t C.B.t AB.t t.B"), "A.t A.C.t A.AB.t A.t.B");
    let internal = "__x .x mm2-offsets.C.internal C.checkpoints.internal x.replica";
    assert_eq!(copies("", internal), "");
    assert_eq!(copies("topics.exclude=", internal), "A.x.replica");
    assert_eq!(copies("topics=t", "u heartbeats C.heartbeats B.heartbeats"), "A.heartbeats A.C.heartbeats");
    assert_eq!(copies("topics=t\nheartbeats.replication.enabled=false", "heartbeats"), "");
    assert_eq!(copies("topics=x\nA->B.topics=t.*\ntopics.blacklist=t2", "x t1 t2"), "A.t1");
}

#[test]
fn the_identity_policy_renames_only_heartbeats_and_never_loops() {
    let identity = "replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy\n";
    assert_eq!(copies(identity, "t B.t heartbeats B.heartbeats"), "t B.t A.heartbeats");
    assert_eq!(copies(&format!("{identity}B->A.enabled=true\nB->A.topics=u"), "t u"), "t");
}

#[test]
fn the_separator_applies_to_internal_topics_unless_that_is_disabled() {
    let names = |lines: &str| {
        let flow = parse(&format!("replication.policy.separator=__\n{lines}")).flows.remove(0);
        [flow.selection.copy_of("t"), flow.offset_syncs.unwrap().topic.name, flow.groups.unwrap().checkpoints.name]
    };
    assert_eq!(names(""), ["A__t", "mm2-offset-syncs__B__internal", "A__checkpoints__internal"]);
    let lines = "replication.policy.internal.topic.separator.enabled=false\noffset-syncs.topic.location=target";
    assert_eq!(names(lines), ["A__t", "mm2-offset-syncs.A.internal", "A.checkpoints.internal"]);
}

#[test]
fn the_most_specific_client_override_wins() {
    let lines = "client.id=all\nA.client.id=a\nA.consumer.client.id=a-consumer\ntarget.admin.client.id=target\n\
                 B.producer.client.id=b\nA->B.producer.override.client.id=flow";
    let flow = parse(lines).flows.remove(0);
    let clients = [&flow.source, &flow.target].map(|side| [&side.admin, &side.consumer, &side.producer]);
    let ids = clients.map(|side| side.map(|client| client.client_id.as_str()));
    assert_eq!(ids, [["a", "a-consumer", "a"], ["target", "all", "flow"]]);
    assert_eq!(flow.source.admin.bootstrap, ["a:1", "a:2"]);
}

#[test]
fn clusters_called_source_and_target_keep_their_own_settings_in_the_reverse_flow() {
    let text = "clusters=source,target\nsource.bootstrap.servers=s:1\ntarget.bootstrap.servers=t:1\n\
                source.consumer.client.id=own\ntarget->source.enabled=true";
    let flow = MirrorMakerFile::parse(text.as_bytes(), &[]).unwrap().flows.remove(0);
    assert_eq!([flow.source.consumer.client_id, flow.target.consumer.client_id], ["tidemark-mirror", "own"]);
}

#[test]
fn every_pair_has_heartbeats_and_targets_can_be_chosen() {
    assert_eq!(parse("").heartbeats.len(), 6);
    assert_eq!(parse("emit.heartbeats.enabled=false\nB->A.emit.heartbeats.enabled=true").heartbeats.len(), 1);
    let file = MirrorMakerFile::parse(format!("{BASE}A->C.enabled=true").as_bytes(), &["C".to_owned()]).unwrap();
    assert_eq!((file.flows.len(), file.flows[0].name().as_str(), file.heartbeats.len()), (1, "A->C", 2));
}

#[test]
fn every_key_gets_a_verdict_with_a_reason() {
    for (line, usage, reason) in [
        ("A->B.topics=t", KeyUse::Used, "selects topics"),
        ("groups.blacklist=g", KeyUse::Mapped, ".exclude"),
        ("B->A.topics=t", KeyUse::Ignored, "no enabled flow"),
        ("topics=t\ntopics=u", KeyUse::Ignored, "line 7"),
        ("topics=t\nA->B.topics=u", KeyUse::Ignored, "A->B.topics overrides"),
        ("B.producer.compression.type=zstd", KeyUse::Ignored, "codec"),
        ("consumer.poll.timeout.ms=5", KeyUse::Ignored, "connections"),
        ("topcs=t", KeyUse::Unknown, "spelling"),
        ("A->B.Topics=t", KeyUse::Unknown, "write topics"),
        ("A->D.enabled=true", KeyUse::Unknown, "does not list"),
        ("A -> C.enabled=true", KeyUse::Unknown, "without blanks"),
        ("A->B.transforms=mask", KeyUse::Unsupported, "Java"),
        ("replication.policy.class=com.example.Policy", KeyUse::Unsupported, "com.example.Policy"),
        ("topics=*", KeyUse::Invalid, "regular expression"),
        ("topics=\"t\"", KeyUse::Invalid, "quotes"),
        ("replication.factor=three", KeyUse::Invalid, "whole number"),
        ("B.bootstrap.servers=b", KeyUse::Invalid, "HOST:PORT"),
        ("A.security.protocol=ROT13", KeyUse::Invalid, "SASL_SSL"),
    ] {
        let file = parse(line);
        let report = file.keys.iter().find(|report| report.line == 6).unwrap();
        assert!(report.usage == usage && report.reason.contains(reason), "{line}: {report:?}");
        assert_eq!(file.flows.is_empty(), usage >= KeyUse::Unsupported, "{line}");
    }
}

#[test]
fn a_file_reads_the_same_however_an_editor_saved_it() {
    let text = format!("{BASE}! a comment\ntopics : a, \\\n    b\\\\.c\n");
    let utf16: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let saved =
        [format!("\u{feff}{text}"), text.replace('\n', "\r\n"), text.replace(" = ", "\t"), text.trim().to_owned()];
    for bytes in saved.map(String::into_bytes).into_iter().chain([utf16]) {
        let file = MirrorMakerFile::parse(&bytes, &[]).unwrap();
        assert!(file.keys.iter().all(|key| key.usage == KeyUse::Used), "{:?}", file.keys);
        assert_eq!(["a", "b.c", "bxc"].map(|topic| file.flows[0].selection.contains(topic)), [true, true, false]);
    }
}
