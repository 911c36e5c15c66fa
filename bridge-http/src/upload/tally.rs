//! Counts the outcomes of the records of one request, for its status and its headers.

use axum::http::HeaderMap;
use tidemark_gateway::Expired;

use crate::http::headers::{RECORDS_FAILED, RECORDS_REPEATED, RECORDS_WRITTEN, add_warning};

#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) written: u64,
    pub(crate) repeated: u64,
    pub(crate) failed: u64,
    /// How many of the stored records are older than their topic's retention.
    pub(crate) expired: u64,
    warning: Option<Expired>,
    /// The status of the first failure that [`fails_request`], or else of the first failure.
    failure: Option<u16>,
}

/// Whether a record's failure with this status fails its whole request. Such a record is valid, so a sender that reads
/// only the status must learn that it is not stored.
pub(crate) fn fails_request(status: u16) -> bool {
    matches!(status, 401 | 403 | 409 | 429 | 500..)
}

impl Tally {
    pub(crate) fn stored(&mut self, is_repeat: bool, expired: Option<Expired>) {
        *(if is_repeat { &mut self.repeated } else { &mut self.written }) += 1;
        self.expired += u64::from(expired.is_some());
        self.warning = self.warning.or(expired);
    }

    pub(crate) fn failed(&mut self, status: u16) {
        self.failed += 1;
        if self.failure.is_none_or(|first| fails_request(status) && !fails_request(first)) {
            self.failure = Some(status);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.written + self.repeated + self.failed == 0
    }

    /// Returns the status of the request, unless it has succeeded.
    pub(crate) fn failure(&self) -> Option<u16> {
        self.failure.filter(|status| fails_request(*status) || self.written + self.repeated == 0)
    }

    pub(crate) fn add_headers(&self, headers: &mut HeaderMap) {
        headers.insert(RECORDS_WRITTEN, self.written.into());
        headers.insert(RECORDS_REPEATED, self.repeated.into());
        headers.insert(RECORDS_FAILED, self.failed.into());
        add_warning(headers, self.warning);
    }
}
