//! `records:receive`: locks records for a worker, and waits if there are none.

use std::time::Duration;

use axum::{
    extract::{Request, State},
    http::{
        Method,
        header::{CACHE_CONTROL, CONTENT_TYPE},
    },
    response::{IntoResponse, Response},
};
use tidemark_client::{
    admin::OffsetSpec,
    queue::{Queue, QueueRecord, Receipt, ReceiveOptions},
    wire::queue::ENTRIES_MAX,
};
use tidemark_query::position::Position;
use tokio::time::Instant;

use super::request::{self, Members, QueuePath, duration, problem};
use crate::{
    bridge::{
        Bridge,
        metrics::{GaugeGuard, add},
        poll_deadline::PollDeadline,
        route::Route,
    },
    http::{
        error::Problem,
        schema::{array, object, one_of, string, unsigned},
    },
    records::format::{self, Encoding},
};

pub(crate) fn routes() -> Vec<Route> {
    let options = [
        ("max?", unsigned()),
        ("wait?", duration()),
        ("lock?", duration()),
        ("from?", string()),
        ("format?", one_of(&["json", "text", "base64"])),
    ];
    let record = object(&[
        ("partition", unsigned()),
        ("offset", unsigned()),
        ("receipt", string()),
        ("delivery_count", unsigned()),
        ("lock_ms", unsigned()),
    ]);
    vec![
        Route::new(Method::POST, "/v1/groups/{group}/queues/{topic}/records:receive", "receiveRecords", receive)
            .summary("Locks records of a share group for this worker. The first request creates the group.")
            .body("application/json", object(&options))
            .response(200, "application/json", object(&[("records", array(record))])),
    ]
}

async fn receive(State(bridge): State<Bridge>, path: QueuePath, request: Request) -> Result<Response, Problem> {
    let deadline = PollDeadline::new(&bridge, &request, Duration::ZERO);
    let (queue, members) = request::parse(&bridge, path, request, &["max", "wait", "lock", "from", "format"]).await?;
    let (options, wait) = (
        options(&bridge, &members)?,
        members.duration("wait", &(0..=i32::MAX), "of which at most a minute is waited")?,
    );
    let encoding = members
        .get("format", "json, text or base64", |value| Encoding::from_name(value.as_str()?))?
        .unwrap_or(Encoding::Json);
    let deadline = deadline.after(wait.unwrap_or_default().min(bridge.config.wait_max));
    let (records, reservation) = loop {
        let reservation = bridge.responses().reserve(options.bytes_max).await?;
        let records = queue.receive(&options).await.map_err(problem)?;
        if !records.is_empty() {
            break (records, reservation);
        }
        drop(reservation);
        let _waiting = GaugeGuard::new(&bridge.counters.readers_waiting);
        if !has_records(&queue, options.from, &deadline).await? {
            break Default::default();
        }
    };
    let body = match reservation.hold(&bridge.responses(), encode(&queue, &records, encoding)) {
        Ok(body) => body,
        Err(error) => {
            queue.give_back(&records.iter().map(|(receipt, _)| *receipt).collect::<Vec<_>>()).await;
            return Err(error.into());
        }
    };
    add(&bridge.counters.records_read, records.len() as u64);
    add(&bridge.counters.bytes_read, body.len() as u64);
    Ok(([(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-store")], body).into_response())
}

/// Waits until the deadline at most. The wait of a client that may be gone ends at once, so that it gets no lock.
async fn has_records(queue: &Queue, from: Option<OffsetSpec>, deadline: &PollDeadline) -> Result<bool, Problem> {
    while !deadline.left().is_zero() {
        tokio::select! {
            biased;
            () = deadline.client_ended() => break,
            () = deadline.ended() => break,
            is_ready = queue.wait(from, deadline.left()) => if is_ready.map_err(problem)? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

fn options(bridge: &Bridge, members: &Members) -> Result<ReceiveOptions, Problem> {
    let (usual, most) = (ReceiveOptions::default(), bridge.config.read_records_max.min(ENTRIES_MAX) as u64);
    let max = members.get("max", &format!("a whole number from 1 to {most}"), |value| {
        value.as_u64().filter(|max| (1..=most).contains(max))
    })?;
    let from = members.get("from", "earliest, latest, a date, or a time ago such as -1h", |value| {
        value.as_str()?.parse::<Position>().ok()?.offset_spec(bridge.now_ms())
    })?;
    let (records_max, bytes_max) =
        (max.map_or(usual.records_max, |max| max as usize), usual.bytes_max.min(bridge.config.read_bytes_max));
    Ok(ReceiveOptions { records_max, bytes_max, lock: members.lock()?, from })
}

fn encode(queue: &Queue, records: &[(Receipt, QueueRecord)], encoding: Encoding) -> Vec<u8> {
    let (mut body, now) = (b"{\"records\":[".to_vec(), Instant::now());
    for (receipt, QueueRecord { partition, record, delivery_count, locked_until, .. }) in records {
        format::write_record(&mut body, Some(*partition), record, encoding, false);
        // The record's object gets further members.
        body.pop();
        let (receipt, lock_ms) =
            (queue.format_receipt(receipt), locked_until.saturating_duration_since(now).as_millis());
        body.extend(
            format!(r#","receipt":"{receipt}","delivery_count":{delivery_count},"lock_ms":{lock_ms}}},"#).bytes(),
        );
    }
    body.pop_if(|last| *last == b',');
    body.extend(b"]}\n");
    body
}
