//! The index in a slice: a zone for each chunk in its footer, and the hashes of each chunk's keys before that.
//! A task calls the searches inside `when_cached`. They return `None` if the slice has no index, or it cannot be read.

use std::sync::Arc;

use bytes::Bytes;
use tidemark_wire::{
    payload::{ClockId, PayloadClock},
    slice_footer::SliceIndex,
    zone::Zone,
};

use super::{Footer, SliceCache, SliceRef, Unavailable, entries::Usage};
use crate::{
    log::search::{Candidates, keys, times},
    os::checksum::crc32c,
};

/// The hashes of this many further slices are downloaded ahead.
const KEYS_AHEAD: usize = 4;

impl Footer {
    /// Indexes the batches that the footer describes, and returns them with the hashes of their keys.
    pub fn add_index(&mut self, batches: Vec<u8>, clock: Option<&dyn PayloadClock>) -> Vec<u8> {
        let batches = Bytes::from(batches);
        let mut hashes = Vec::new();
        let mut zones = Vec::new();
        for (number, chunk) in self.chunks.iter().enumerate() {
            let bytes = batches.slice(chunk.bytes.start as usize..chunk.bytes.end as usize);
            keys::write_chunk(&mut hashes, self.offsets_of(number).start, &bytes);
            zones.extend(times::zones(&bytes, self.offsets_of(number), clock, usize::MAX));
        }
        let clock = clock.map_or(ClockId::TIMESTAMP, PayloadClock::id);
        self.index = Some(SliceIndex { keys_bytes: hashes.len() as u32, keys_crc: crc32c(&hashes), clock, zones });
        let mut object = Vec::from(batches);
        object.reserve_exact(hashes.len());
        object.extend(hashes);
        object
    }
}

/// Makes `when_cached` wait for a download that is under way.
fn awaited<T>(result: Result<T, Unavailable>) -> Option<T> {
    result.map_err(Unavailable::retry_or_explain).ok()
}

impl SliceCache {
    /// Returns the footer of the first slice, and begins the downloads of the others.
    fn first_footer(self: &Arc<Self>, slices: &[SliceRef]) -> Option<Arc<Footer>> {
        let first = self.footer(slices.first()?, Usage::Wanted);
        slices[1..].iter().for_each(|of| drop(self.footer(of, Usage::Expected)));
        awaited(first)
    }

    pub(crate) fn zones(self: &Arc<Self>, slices: &[SliceRef], clock: ClockId) -> Option<Vec<Zone>> {
        Some(self.first_footer(slices)?.index.as_ref().filter(|index| index.clock == clock)?.zones.clone())
    }

    pub(crate) fn chunks_with_keys(self: &Arc<Self>, slices: &[SliceRef], hashes: &[u32]) -> Option<Candidates> {
        let footer = self.first_footer(slices)?;
        let written = self.keys(&slices[0], footer.index.as_ref()?, Usage::Wanted);
        for of in slices[1..].iter().take(KEYS_AHEAD) {
            if let Some(index) = self.footer(of, Usage::Expected).ok().as_ref().and_then(|footer| footer.index.as_ref())
            {
                drop(self.keys(of, index, Usage::Expected));
            }
        }
        let found =
            Some(keys::chunks_with(&awaited(written)?, hashes)).filter(|found| found.len() == footer.chunks.len())?;
        let runs = (0..found.len()).filter(|number| found[*number]).map(|number| footer.offsets_of(number));
        Some(Candidates::new(footer.start..footer.end(), runs))
    }
}
