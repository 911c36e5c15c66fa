//! The records that a restore cannot bring back. Each of them ends it, unless the operator has accepted that.

use std::ops::Range;

use tidemark_system::Mutex;

use crate::error::{Result, refused};

pub(in crate::backup) struct Gaps {
    are_accepted: bool,
    sentences: Mutex<Vec<String>>,
}

impl Gaps {
    pub fn new(are_accepted: bool) -> Self {
        Self { are_accepted, sentences: Mutex::default() }
    }

    pub fn add(&self, partition: i32, offsets: Range<i64>, cause: &str) -> Result {
        self.add_doubt(format!(
            "offsets {} to {} of partition {partition} cannot be restored, because {cause}",
            offsets.start,
            offsets.end - 1
        ))
    }

    pub fn add_doubt(&self, sentence: String) -> Result {
        if !self.are_accepted {
            return Err(refused(sentence, "correct that if you can, or add --force to restore the rest"));
        }
        self.sentences.lock().push(format!("warning: {sentence}"));
        Ok(())
    }

    pub fn warnings(&self) -> Vec<String> {
        self.sentences.lock().clone()
    }
}
