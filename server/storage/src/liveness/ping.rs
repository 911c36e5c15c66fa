//! The message of a ping, which is also its response. A list begins with its length as u16, and times are u32 milliseconds.
//!
//! ```text
//! ping     report, list of (broker i32, age, report), list of bytes that only fill packets
//! report   impairment u8, is out of service u8, disk delay, its peak, pause, metadata offset i64,
//!          list of late brokers i32, list of silent brokers i32, list of missed brokers i32
//! ```

use std::time::Duration;

use tidemark_record::{FieldReader, fields::FieldWriter};

use super::view::{Impairment, Standing};

/// The index of each is its code.
const IMPAIRMENTS: [Option<Impairment>; 4] =
    [None, Some(Impairment::CutOff), Some(Impairment::Disk), Some(Impairment::Metadata)];
const RELAYED_BYTES_MIN: usize = 36;
/// This is more than an Ethernet frame takes.
const PADDING: [u8; 1600] = [0; 1600];

/// What a broker tells the others about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    pub(super) standing: Standing,
    /// How long its last sync took, or how long the current one has taken.
    pub(super) disk: Duration,
    pub(super) disk_peak: Duration,
    /// The longest recent time for which its process was held up.
    pub(super) pause: Duration,
    pub(super) metadata_offset: i64,
    /// The brokers for whose reports it asks, because they do not answer it directly and promptly.
    pub(super) late: Vec<i32>,
    /// Those of them to which it has no route.
    pub(super) silent: Vec<i32>,
    /// The brokers that are silent or have just been. One that wakes learns from this that it was given up.
    pub(super) missed: Vec<i32>,
}

/// The report of a third broker that answers the sender.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Relayed {
    pub broker: i32,
    pub age: Duration,
    pub report: Report,
}

/// A sign of life.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ping {
    pub(super) report: Report,
    pub(super) relayed: Vec<Relayed>,
    /// A link with a wrong MTU loses only full packets.
    pub(super) is_padded: bool,
}

impl Ping {
    /// Returns the body of the call.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = FieldWriter::default();
        self.report.write(&mut out);
        out.list(&self.relayed, |out, relayed| {
            out.int(relayed.broker);
            write_time(out, relayed.age);
            relayed.report.write(out);
        });
        out.list(if self.is_padded { &PADDING[..] } else { &[] }, |out, byte| out.byte(*byte));
        out.finish()
    }

    /// Returns `None` if the body is malformed.
    pub fn decode(body: &[u8]) -> Option<Self> {
        let mut fields = FieldReader::new(body);
        let report = Report::read(&mut fields)?;
        let relayed = fields.list(RELAYED_BYTES_MIN, |fields| {
            Some(Relayed { broker: fields.int()?, age: read_time(fields)?, report: Report::read(fields)? })
        })?;
        let is_padded = !fields.list(1, FieldReader::byte)?.is_empty();
        fields.is_empty().then_some(Self { report, relayed, is_padded })
    }
}

impl Report {
    fn write(&self, out: &mut FieldWriter) {
        out.byte(IMPAIRMENTS.iter().position(|one| *one == self.standing.impairment).unwrap_or(0) as u8);
        out.flag(self.standing.is_out_of_service);
        for time in [self.disk, self.disk_peak, self.pause] {
            write_time(out, time);
        }
        out.long(self.metadata_offset);
        for brokers in [&self.late, &self.silent, &self.missed] {
            out.list(brokers, |out, id| out.int(*id));
        }
    }

    fn read(fields: &mut FieldReader<'_>) -> Option<Self> {
        let impairment = *IMPAIRMENTS.get(usize::from(fields.byte()?))?;
        Some(Self {
            standing: Standing { impairment, is_out_of_service: fields.flag()? },
            disk: read_time(fields)?,
            disk_peak: read_time(fields)?,
            pause: read_time(fields)?,
            metadata_offset: fields.long()?,
            late: fields.list(4, FieldReader::int)?,
            silent: fields.list(4, FieldReader::int)?,
            missed: fields.list(4, FieldReader::int)?,
        })
    }
}

fn write_time(out: &mut FieldWriter, time: Duration) {
    out.uint(u32::try_from(time.as_millis()).unwrap_or(u32::MAX));
}

fn read_time(fields: &mut FieldReader<'_>) -> Option<Duration> {
    Some(Duration::from_millis(fields.uint()?.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ping_survives_its_encoding_and_a_part_of_one_is_refused() {
        let report = Report {
            standing: Standing { impairment: Some(Impairment::Disk), is_out_of_service: true },
            disk: Duration::from_millis(1),
            disk_peak: Duration::from_millis(2),
            pause: Duration::from_millis(3),
            metadata_offset: 4,
            late: vec![5, 6],
            silent: vec![6],
            missed: vec![6, 9],
        };
        let relayed = vec![Relayed { broker: 7, age: Duration::from_millis(8), report: Report::default() }];
        let ping = Ping { report, relayed, is_padded: true };
        let body = ping.encode();
        assert_eq!(Ping::decode(&body), Some(ping));
        assert!((0..body.len()).all(|len| Ping::decode(&body[..len]).is_none()));
        assert_eq!(Ping::decode(&[&body[..22], &[0xff; 40]].concat()), None);
    }
}
