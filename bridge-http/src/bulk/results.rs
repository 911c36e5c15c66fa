//! Queues the result lines of an upload until the client reads them.
//!
//! Many HTTP clients read nothing before they have sent the whole body. Results are therefore kept as runs of
//! consecutive offsets, and only become text when the connection can take them.

use std::collections::VecDeque;

use bytes::Bytes;
use serde_json::json;
use tokio::sync::mpsc;

use crate::{bridge::Bridge, error::Problem, format::write_number, identity::StoredRecord, memory_budget::Reservation};

/// The upload pauses when its unread results take this much memory.
const BACKLOG_BYTES_MAX: usize = 8 * 1024 * 1024;
const PIECE_BYTES: usize = 16 * 1024;

/// Result lines, or the problem that ends the upload.
pub(super) type Piece = Result<Bytes, Problem>;

enum Entry {
    Run(Run),
    Text(Box<str>),
}

/// Consecutive lines with consecutive offsets. `offset` is -1 if the offsets are unknown.
struct Run {
    line: u64,
    count: u32,
    partition: i32,
    offset: i64,
    is_repeat: bool,
}

pub(super) struct Results {
    sender: mpsc::Sender<Piece>,
    backlog: VecDeque<Entry>,
    text_bytes: usize,
    memory: Reservation,
    /// Whether only failures and a summary are sent.
    minimal: bool,
    /// The number of the last line that has a result.
    pub(super) line: u64,
    written: u64,
    repeated: u64,
    failed: u64,
}

impl Results {
    pub(super) fn new(sender: mpsc::Sender<Piece>, minimal: bool) -> Self {
        let (backlog, memory) = (VecDeque::new(), Reservation::default());
        Self { sender, backlog, text_bytes: 0, memory, minimal, line: 0, written: 0, repeated: 0, failed: 0 }
    }

    pub(super) fn push(&mut self, line: u64, result: Result<StoredRecord, Problem>) {
        self.line = line;
        let StoredRecord { position, is_repeat } = match result {
            Ok(stored) => stored,
            Err(problem) => {
                self.failed += 1;
                let error = problem.to_json();
                return self.push_text(&json!({"line": line, "status": error["status"], "error": error}));
            }
        };
        *(if is_repeat { &mut self.repeated } else { &mut self.written }) += 1;
        let next =
            Run { line, count: 1, partition: position.partition, offset: position.offset.unwrap_or(-1), is_repeat };
        match self.backlog.back_mut() {
            _ if self.minimal => {}
            Some(Entry::Run(run)) if run.is_continued_by(&next) => run.count += 1,
            _ => self.backlog.push_back(Entry::Run(next)),
        }
    }

    /// Adds the last line of a minimal response.
    pub(super) fn push_summary(&mut self) {
        if self.minimal {
            self.push_text(&json!({"written": self.written, "repeated": self.repeated, "failed": self.failed}));
        }
    }

    fn push_text(&mut self, line: &serde_json::Value) {
        let text = format!("{line}\n");
        self.text_bytes += text.len();
        self.backlog.push_back(Entry::Text(text.into()));
    }

    /// Sends results until the backlog fits the budget for responses.
    pub(super) async fn limit_backlog(&mut self, bridge: &Bridge) {
        loop {
            let bytes = self.backlog.len() * size_of::<Entry>() + self.text_bytes;
            if (bytes <= BACKLOG_BYTES_MAX && self.memory.resize(&bridge.responses, bytes).is_ok())
                || !self.send_piece().await
            {
                return;
            }
        }
    }

    /// Sends all results. The future can be dropped without losing any.
    pub(super) async fn flush(&mut self) {
        while self.send_piece().await {}
        (self.backlog, self.memory) = Default::default();
    }

    /// Returns false if there is nothing to send, or the client is gone.
    async fn send_piece(&mut self) -> bool {
        if self.backlog.is_empty() {
            return false;
        }
        let Ok(permit) = self.sender.reserve().await else { return false };
        let mut piece = Vec::new();
        while piece.len() < PIECE_BYTES
            && let Some(entry) = self.backlog.front_mut()
        {
            match entry {
                Entry::Run(run) => run.write_first(&mut piece),
                Entry::Text(text) => {
                    self.text_bytes -= text.len();
                    piece.extend_from_slice(text.as_bytes());
                }
            }
            if !matches!(entry, Entry::Run(Run { count: 1.., .. })) {
                self.backlog.pop_front();
            }
        }
        permit.send(Ok(piece.into()));
        true
    }
}

impl Run {
    fn is_continued_by(&self, next: &Self) -> bool {
        let next_offset = if self.offset < 0 { -1 } else { self.offset + i64::from(self.count) };
        let expected = (self.line + u64::from(self.count), self.partition, next_offset, self.is_repeat);
        self.count < u32::MAX && expected == (next.line, next.partition, next.offset, next.is_repeat)
    }

    /// Writes the first line and removes it from the run.
    fn write_first(&mut self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"{\"line\":");
        write_number(out, self.line as i64);
        out.extend_from_slice(if self.is_repeat { b",\"status\":200" } else { b",\"status\":201" });
        out.extend_from_slice(b",\"partition\":");
        write_number(out, self.partition.into());
        out.extend_from_slice(b",\"offset\":");
        if self.offset < 0 {
            out.extend_from_slice(b"null");
        } else {
            write_number(out, self.offset);
            self.offset += 1;
        }
        out.extend_from_slice(b"}\n");
        self.line += 1;
        self.count -= 1;
    }
}
