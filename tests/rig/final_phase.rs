//! The final phase of a run. Without faults or writes, a new client of each kind reads every key from its start to the
//! highest reported offset.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use super::{
    client::{Factory, Key, SendOutcome, Start},
    content::Content,
    recorder::Recorder,
    workload::{latest, poll},
};
use crate::checker::{Event, Function, Kind, MicroOp, State};

const POLL_WAIT: Duration = Duration::from_millis(200);
/// The backoff after a client failed to connect or to assign partitions.
const PAUSE: Duration = Duration::from_millis(200);

/// Reads all records with each kind of client. The history marks the phase as complete only if all clients finish
/// within `limit`.
pub fn final_phase(recorder: &Recorder, factories: &[Arc<dyn Factory>], keys: &[Key], limit: Duration) -> bool {
    let deadline = Instant::now() + limit;
    recorder.event(Event::Final(State::Begin));
    let all = factories.iter().all(|factory| read_all(recorder, &**factory, keys, deadline));
    if all {
        recorder.event(Event::Final(State::End));
    }
    all
}

/// Appends a last record to each key, so that consumers can recognise the end even if it would otherwise be a
/// transaction marker.
///
/// # Panics
/// Panics if no broker is reachable.
pub fn last_records(recorder: &Arc<Recorder>, factory: &dyn Factory, keys: &[Key], limit: Duration) {
    let mut writer = factory.connect().expect("a client connects to a healed cluster").writer;
    let process = recorder.new_process();
    for key in keys {
        let (name, value) = (key.to_string(), recorder.new_value());
        let op = move |offset| vec![MicroOp::Send { key: name.clone(), value, offset }];
        let invoke = recorder.invoke(process, factory.name(), Function::Send, op(None));
        let recorder = Arc::clone(recorder);
        let done = move |SendOutcome { kind, offset, error }| {
            recorder.end((process, Function::Send, invoke), kind, op(offset), error);
        };
        writer.send(key, Content::of(value), Box::new(done));
    }
    writer.flush(limit);
}

fn read_all(recorder: &Recorder, factory: &dyn Factory, keys: &[Key], deadline: Instant) -> bool {
    let process = recorder.new_process();
    let client = factory.name();
    let mut session = loop {
        match factory.connect() {
            Ok(session) => break session,
            Err(_) if Instant::now() < deadline => std::thread::sleep(PAUSE),
            Err(_) => return false,
        }
    };
    let reader = &mut *session.reader;
    // The latest offset also covers sends that were acknowledged without an offset.
    let mut wanted: HashMap<Key, i64> = HashMap::new();
    for key in keys {
        let known = recorder.highest(&key.to_string()).unwrap_or(-1);
        let end = loop {
            match latest(recorder, (process, client), reader, key) {
                Some(end) => break end,
                None if Instant::now() < deadline => std::thread::sleep(PAUSE),
                None => return false,
            }
        };
        if known.max(end - 1) >= 0 {
            wanted.insert(key.clone(), known.max(end - 1));
        }
    }
    let starts: Vec<_> = keys.iter().map(|key| (key.clone(), Start::Earliest)).collect();
    let mut assigned = false;
    while !wanted.is_empty() {
        if Instant::now() >= deadline {
            return false;
        }
        if !assigned {
            let invoke = recorder.invoke(process, client, Function::Assign, Vec::new());
            let outcome = reader.assign(&starts);
            assigned = outcome.is_ok();
            let kind = if assigned { Kind::Ok } else { Kind::Fail };
            recorder.end((process, Function::Assign, invoke), kind, Vec::new(), outcome.err());
        }
        match poll(recorder, (process, client), reader, POLL_WAIT) {
            Ok(ends) => {
                for (key, last) in ends {
                    if wanted.get(&key).is_some_and(|end| last >= *end) {
                        wanted.remove(&key);
                    }
                }
            }
            Err(_) => {
                assigned = false;
                std::thread::sleep(PAUSE);
            }
        }
    }
    true
}
