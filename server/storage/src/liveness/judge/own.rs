//! Judges this broker against the others. It is impaired only if a majority may be better off, so a trouble that all
//! brokers share takes none of them out of service.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

use super::{
    Facts, Since, Times,
    contact::{Contact, MISSED_LEASES},
};
use crate::liveness::{Impairment, Report, Standing};

/// A disk is slow if it takes half a lease for a sync, and this many times as long as the others.
const SLOWER_BY: u32 = 4;
/// A disk counts as slow until it has been fast for this many leases.
const DISK_RECOVERY_LEASES: u32 = 5;
/// Applying one change of the metadata can take seconds, if it creates thousands of replicas.
const METADATA_PATIENCES: u32 = 10;
/// Losing its leaderships costs a broker's clients little. They are sent away only if the trouble lasts this much longer.
const SERVICE_PATIENCES: u32 = 2;

#[derive(Debug, Default)]
pub(super) struct Own {
    pub standing: Standing,
    pub is_given_up: bool,
    pub missed_metadata_end: i64,
    /// Whether no report has arrived since this broker was given up.
    awaits_report: bool,
    /// Whether no broker has missed this process at some time. Before that, they miss its predecessor.
    has_arrived: bool,
    /// When this process has last woken from a pause that the others may have noticed.
    pub woken: Option<Instant>,
    distrusts_disk: bool,
    cut_off: Since,
    slow: Since,
    fast: Since,
    behind: Since,
    troubled: Since,
    metadata_offset: i64,
}

impl Own {
    /// Does not count a time in which this process was held up.
    pub fn excuse(&mut self, pause: Duration) {
        for since in [&mut self.cut_off, &mut self.slow, &mut self.behind, &mut self.troubled] {
            since.0 = since.0.map(|at| at + pause);
        }
    }

    pub fn judge(&mut self, id: i32, facts: &Facts, contacts: &BTreeMap<i32, Contact>, times: Times) {
        let Times { now, lease, patience } = times;
        let is_connected =
            |other: &&i32| **other == id || contacts.get(other).is_some_and(|one| one.peer.is_connected());
        let connected = 1 + contacts.keys().filter(is_connected).count();
        let running = connected + facts.unfenced.iter().filter(|other| !is_connected(other)).count();
        // Partitions go on without a controller, so a majority of the brokers is enough, too.
        let has_voters = facts.voters.iter().filter(is_connected).count() * 2 > facts.voters.len();
        let has_brokers = connected * 2 > contacts.len() + 1;
        let fit = || contacts.values().filter(|contact| contact.peer.is_fit()).filter_map(Contact::report);
        let most = |are: &dyn Fn(&Report) -> bool| fit().filter(|report| are(report)).count() * 2 > running;

        let is_slow = facts.disk > lease / 2
            && most(&|other| other.disk * SLOWER_BY < facts.disk)
            // Disks that stall in turn are equally bad.
            && !most(&|other| other.disk_peak * 2 > facts.disk);
        let has_advanced = std::mem::replace(&mut self.metadata_offset, facts.metadata_offset) < facts.metadata_offset;
        let is_behind = !has_advanced && most(&|other| other.metadata_offset > facts.metadata_offset);
        let troubles = [
            (Impairment::CutOff, self.cut_off.note(!has_voters && !has_brokers, now), patience / 2),
            (Impairment::Disk, self.slow.note(is_slow, now), lease * 3 / 4),
            (Impairment::Metadata, self.behind.note(is_behind, now), patience * METADATA_PATIENCES),
        ];
        let trouble =
            troubles.into_iter().find(|(_, lasted, allowed)| *lasted >= Some(*allowed)).map(|(which, ..)| which);

        let has_lasted = self.troubled.note(trouble.is_some(), now) >= Some(patience * SERVICE_PATIENCES);
        let has_recovered = self.fast.note(!is_slow, now) >= Some(lease * DISK_RECOVERY_LEASES);
        self.distrusts_disk =
            trouble == Some(Impairment::Disk) || self.distrusts_disk && !has_recovered && most(&|_| true);
        let impairment = trouble.or(self.distrusts_disk.then_some(Impairment::Disk));
        let is_out_of_service = impairment.is_some() && (has_lasted || self.standing.is_out_of_service);
        self.standing = Standing { impairment, is_out_of_service };

        // A broker that was cut off itself has missed everybody.
        let reports = || contacts.values().filter(|contact| !contact.is_missed).filter_map(Contact::report);
        let (missing, all) = (reports().filter(|other| other.missed.contains(&id)).count(), reports().count());
        self.has_arrived |= all > 0 && missing == 0;
        // One broker's word counts only after a freeze. The fault may otherwise have been its own.
        let has_woken = self.woken.is_some_and(|at| now - at <= lease * MISSED_LEASES);
        let is_missed = has_woken && missing > 0 || self.has_arrived && missing * 2 > all;
        self.is_given_up = is_missed || is_out_of_service || impairment == Some(Impairment::CutOff);
        self.note_missed_metadata(contacts);
    }

    /// Takes the others' offsets while this broker is given up, and once more afterwards.
    fn note_missed_metadata(&mut self, contacts: &BTreeMap<i32, Contact>) {
        if self.is_given_up || self.awaits_report {
            let newest = contacts.values().filter_map(Contact::report).map(|report| report.metadata_offset).max();
            self.missed_metadata_end = newest.unwrap_or(self.missed_metadata_end);
            self.awaits_report = self.is_given_up || newest.is_none();
        }
    }
}
