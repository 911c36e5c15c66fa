//! What the gateway enforces, whatever a protocol remembers to do.

use std::{future::pending, sync::Arc, time::Duration};

use futures_util::{FutureExt, StreamExt, future::join_all, stream};
use tidemark_client::{Position, ProducerRecord, Traffic};
use tidemark_record::dedup::{Sequence, Verdict};
use tokio::time::{Instant, sleep};

use crate::{fake::FakeBroker, *};

const PAUSE: Duration = Duration::from_secs(7);

async fn alice() -> (Arc<FakeBroker>, Access) {
    let broker = FakeBroker::new();
    let access = Access::new(broker.cluster().await, FakeBroker::user("alice"), "test".to_owned());
    (broker, access)
}

async fn admit(access: &Access, topic: &str, value: &str) -> Result<Admitted, AppendRefusal> {
    Ok(access
        .permit(topic.to_owned(), value.len())
        .await?
        .admit(ProducerRecord::new("elsewhere").value(value.to_owned())))
}

async fn append(access: &Access, topic: &str, value: &str) -> Result<(), AppendRefusal> {
    access.cluster.append(admit(access, topic, value).await?).await.unwrap().await.unwrap();
    Ok(())
}

fn protocol(access: &Access) -> Arc<Protocol> {
    let [open, closed, missed] = ["open", "closed", "missed"].map(|name| access.cluster.broker.metric(name, ""));
    Arc::new(Protocol::new(access.cluster.clone(), "Test", open, closed, missed))
}

#[tokio::test(start_paused = true)]
async fn a_record_goes_only_to_the_topic_that_was_checked_at_that_moment() {
    let (broker, access) = alice().await;
    append(&access, "t", "first").await.unwrap();
    broker.state().denied = vec![("alice", Permission::Write("t")), ("alice", Permission::Write("new"))];
    for topic in ["t", "new", "__consumer_offsets", "site.__tidemark_devices"] {
        assert!(matches!(append(&access, topic, "second").await, Err(AppendRefusal::Denied { .. })), "{topic}");
    }
    assert_eq!(broker.values("t"), ["first"]);
    assert_eq!(broker.state().logs.len(), 1);
    assert_eq!(broker.state().audit[0], r#"User:alice denied Write("t")"#);
}

#[tokio::test(start_paused = true)]
async fn a_confined_caller_has_one_topic_and_the_quota_of_its_payer() {
    let (broker, access) = alice().await;
    broker.state().denied = vec![("alice", Permission::Write("own"))];
    let access = access.confined_to("own".to_owned(), FakeBroker::user("tenant"));
    append(&access, "own", "12345").await.unwrap();
    assert_eq!(broker.state().charged, [("User:tenant".to_owned(), [5, 0])].into());
    assert!(append(&access, "other", "x").await.is_err());
    assert_eq!(access.open(&Guarded::new("other", "x".into()), 0), Err(Withheld::Denied));
    assert!(!access.may(Permission::Alter("own")) && !access.may(Permission::AlterCluster));
}

#[tokio::test(start_paused = true)]
async fn a_protocol_that_ignores_a_quota_is_held_to_it() {
    let ((broker, access), value) = (alice().await, Guarded::new("t", "123".into()));
    broker.state().pause = PAUSE;
    let began = Instant::now();
    append(&access, "t", "a").await.unwrap();
    assert!(began.elapsed() < PAUSE && access.paused_until(Traffic::Fetch).is_none());
    append(&access, "t", "b").await.unwrap();
    assert!(began.elapsed() >= PAUSE);
    assert_eq!([access.open(&value, 10).err(), access.open(&value, 10).err()], [None, Some(Withheld::Paused)]);
    sleep(PAUSE).await;
    assert_eq!(access.open(&value, 10).unwrap(), "123");
    assert_eq!(broker.state().charged["User:alice"], [2, 26]);
}

#[tokio::test(start_paused = true)]
async fn callers_share_batches() {
    let (broker, first) = alice().await;
    append(&first, "t", "first").await.unwrap();
    let all = Vec::from_iter(
        (0..20).map(|n| Access::new(first.cluster.clone(), FakeBroker::user(&n.to_string()), String::new())),
    );
    join_all(all.iter().map(|access| append(access, "t", "next"))).await;
    assert_eq!(broker.values("t").len(), 21);
    assert_eq!(broker.state().logs["t"].len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_repeat_and_a_replaced_writer_append_nothing() {
    let (broker, access) = alice().await;
    for _ in 0..2 {
        access.cluster.append_once(admit(&access, "t", "once").await.unwrap(), 1).await.unwrap();
    }
    let [new, old, other] =
        [("t", "new"), ("t", "old"), ("u", "other")].map(|(topic, value)| admit(&access, topic, value));
    let (new, old, other) = (new.await.unwrap(), old.await.unwrap(), other.await.unwrap());
    let first = |epoch| Sequence { epoch, number: 0, resume_at: 0 };
    access.cluster.append_fenced(&[&new], 2, first(5)).await.unwrap();
    assert_eq!(access.cluster.append_fenced(&[&old], 2, first(4)).await.unwrap(), [Verdict::StaleEpoch(5)]);
    assert!(access.cluster.append_fenced(&[&new, &other], 2, first(6)).await.is_err());
    assert_eq!(broker.values("t"), ["once", "new"]);
}

#[tokio::test(start_paused = true)]
async fn only_the_first_claim_is_stored() {
    let (broker, access) = alice().await;
    let table = StateTable::start(access.cluster.clone(), "claims", broker.metric("bytes", ""), Box::new(|_, _, _| {}));
    table.create().await.unwrap();
    let claim = |owner: &'static str| table.claim(7, None, vec![("job".to_owned(), Some(owner.into()))]);
    assert!(matches!((claim("one").await, claim("two").await), (Ok(Verdict::Written(_)), Ok(Verdict::Mismatch))));
    table.refresh().await.unwrap();
    assert_eq!(table.rows()["job"], "one");
}

#[tokio::test(start_paused = true)]
async fn a_follower_passes_on_no_position_behind_a_loss_that_is_not_recorded() {
    let (broker, access) = alice().await;
    for value in ["seen", "deleted", "kept"] {
        append(&access, "t", value).await.unwrap();
    }
    broker.state().logs.get_mut("t").unwrap().drain(..2);
    let mut follower = Follower::new(protocol(&access), Duration::ZERO, None);
    follower.seek("t", 0, Position::at(1));
    let event = follower.next().await;
    follower.report_deleted(&event, format_args!("alice"));
    for (holds_losses, expected) in [(true, &[][..]), (false, &[2])] {
        broker.state().holds_losses = holds_losses;
        let mut offsets = Vec::new();
        let mut sink = |_, position: Position, _: Option<&GuardedRecord<'_>>| {
            offsets.push(position.offset);
            true
        };
        let _ = tokio::time::timeout(Duration::from_secs(1), follower.read(&event, &mut sink)).await;
        assert_eq!(offsets, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_reports_deleted_records_and_shows_values_only_to_readers() {
    let (broker, access) = alice().await;
    for value in ["seen", "deleted", "kept"] {
        append(&access, "t", value).await.unwrap();
    }
    broker.state().logs.get_mut("t").unwrap().drain(..2);
    let (mut follower, mut values) = (Follower::new(protocol(&access), Duration::ZERO, None), Vec::new());
    follower.seek("t", 0, Position::at(1));
    for _ in 0..2 {
        let event = follower.next().await;
        follower.report_deleted(&event, format_args!("alice"));
        let mut sink = |_, _, read: Option<&GuardedRecord<'_>>| {
            values.extend(read.inspect(|read| assert_eq!(read.record.value, None)).map(GuardedRecord::value));
            true
        };
        follower.read(&event, &mut sink).await;
    }
    assert_eq!(access.open(&values[0], 0).unwrap(), "kept");
    assert_eq!(broker.state().losses[0].id, "test/t/0");
    assert_eq!(broker.state().metrics["missed"], 1);
    broker.state().denied = vec![("alice", Permission::Read("t"))];
    assert_eq!(access.open(&values[0], 0), Err(Withheld::Denied));
}

#[tokio::test(start_paused = true)]
async fn connections_beyond_the_limit_and_silent_handshakes_are_refused() {
    let (broker, access) = alice().await;
    let ready = |_| {
        let accepted = (
            Box::new(tokio::io::join(&b"x"[..], tokio::io::sink())) as Box<dyn ByteStream>,
            broker.clone() as Arc<dyn Logins>,
        );
        async { Ok(accepted) }.boxed()
    };
    let handshakes = Vec::from_iter(
        [pending().boxed()].into_iter().chain((0..40).map(ready)).map(|one| (access.actor.address, one)),
    );
    let serve = |visit: Visit, _, _, ()| async move {
        if visit.has_place { pending().await } else { visit.report_refusal(&"the port is full") }
    };
    let port = Port { incoming: stream::iter(handshakes).boxed(), websocket: Default::default(), settings: () };
    protocol(&access).listen(vec![port], 3, serve).await;
    sleep(Duration::from_secs(11)).await;
    assert_eq!(broker.state().metrics, [("open", 2), ("closed", 39)].into());
}

#[tokio::test]
async fn a_missing_password_is_told_from_a_wrong_one() {
    let (broker, alice) = (FakeBroker::new(), FakeBroker::user("alice"));
    let attempt = |password| log_in(&*broker, "alice", password, alice.address);
    assert_eq!(attempt(b"secret").await.unwrap().0, alice);
    assert!(matches!(
        (attempt(b"").await, attempt(b"guess").await),
        (Err(LoginRefusal::Required), Err(LoginRefusal::Wrong))
    ));
}
