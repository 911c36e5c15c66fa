//! A mistake in a condition or a list of columns, with its place.

use std::{fmt, ops::Range};

/// The number of characters that are shown on each side of a mistake.
const CONTEXT: usize = 50;

/// A message about some bytes of the text.
#[derive(Debug)]
pub(super) struct Mistake(pub Range<usize>, pub String);

pub(super) fn mistake<T>(at: &Range<usize>, message: impl Into<String>) -> Result<T, Mistake> {
    Err(Mistake(at.clone(), message.into()))
}

/// A mistake in a query. It is displayed as three lines, of which the last points at the mistake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueryError {
    /// One of [`Clauses::NAMES`](crate::Clauses::NAMES).
    pub clause: &'static str,
    /// The number of the first wrong character, from 1. It is 0 if the mistake concerns the whole clause.
    pub position: usize,
    /// What is wrong, and how to write it.
    pub message: String,
    /// The text around the mistake, and a line that marks it.
    pub excerpt: [String; 2],
}

impl QueryError {
    pub(super) fn new(clause: &'static str, text: &str, Mistake(at, message): Mistake) -> Self {
        let count = |bytes: usize| text.char_indices().take_while(|(index, _)| *index < bytes).count();
        let (start, end) = (count(at.start), count(at.end));
        let (first, width) = (start.saturating_sub(CONTEXT), (end - start).clamp(1, CONTEXT));
        let shown = text.chars().skip(first).take(start - first + width + CONTEXT);
        let shown = shown.map(|c| if c.is_control() { ' ' } else { c }).collect();
        Self { clause, position: start + 1, message, excerpt: [shown, " ".repeat(start - first) + &"^".repeat(width)] }
    }

    pub(crate) fn whole(clause: &'static str, text: &str, message: String) -> Self {
        Self { position: 0, ..Self::new(clause, text, Mistake(0..text.len(), message)) }
    }

    /// Returns the place and the message on one line.
    pub fn summary(&self) -> String {
        if self.position == 0 {
            return format!("{}: {}", self.clause, self.message);
        }
        format!("{}, character {}: {}", self.clause, self.position, self.message)
    }
}

impl fmt::Display for QueryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.position == 0 {
            return f.write_str(&self.summary());
        }
        write!(f, "{}\n  {}\n  {}", self.summary(), self.excerpt[0], self.excerpt[1])
    }
}

impl std::error::Error for QueryError {}
