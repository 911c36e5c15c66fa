//! Formats the result lines of an upload.

use serde_json::json;
use tidemark_gateway::Expired;

use crate::{http::error::Problem, records::format::write_number, streams::identity::StoredRecord, upload::Tally};

pub(super) fn stored(out: &mut Vec<u8>, line: u64, stored: StoredRecord, expired: Option<Expired>) {
    out.extend_from_slice(b"{\"line\":");
    write_number(out, line as i64);
    out.extend_from_slice(if stored.is_repeat { b",\"status\":200" } else { b",\"status\":201" });
    out.extend_from_slice(b",\"partition\":");
    write_number(out, stored.position.partition.into());
    out.extend_from_slice(b",\"offset\":");
    match stored.position.offset {
        Some(offset) => write_number(out, offset),
        None => out.extend_from_slice(b"null"),
    }
    if expired.is_some() {
        out.extend_from_slice(b",\"warning\":\"the timestamp is older than the topic's retention\"");
    }
    out.extend_from_slice(b"}\n");
}

pub(super) fn failed(out: &mut Vec<u8>, line: u64, problem: &Problem) {
    let line = json!({"line": line, "status": problem.status(), "error": problem.to_json()});
    out.extend_from_slice(format!("{line}\n").as_bytes());
}

/// The last line of an upload that cannot continue. The problem has the member `line`.
pub(super) fn aborted(problem: &Problem) -> String {
    let error = problem.to_json();
    format!("{}\n", json!({"line": error["line"], "status": error["status"], "aborted": true, "error": error}))
}

/// The last line of a minimal response.
pub(super) fn summary(tally: &Tally) -> String {
    let mut summary = json!({"written": tally.written, "repeated": tally.repeated, "failed": tally.failed});
    if tally.expired > 0 {
        summary["expired"] = tally.expired.into();
    }
    format!("{summary}\n")
}
