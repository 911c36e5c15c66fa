//! The steps by which brokers agree on who handles a command. This module does no I/O.
//!
//! Each step is a record whose stamp names the command and the step's number, so the partition's leader accepts only the
//! first writer of each number.

use std::time::Duration;

use tidemark_record::dedup::Stamp;
use tidemark_server_gateway::digest;

/// Another broker takes over after this time without a further step.
pub(super) const LAPSE: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum State {
    /// Nobody has claimed the command, or the last claim was released.
    #[default]
    Open,
    Delivering,
    Refusing,
    Delivered,
    Refused,
}

/// The last step of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Step {
    pub number: u32,
    pub state: State,
}

/// What a broker may do next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Turn {
    Finished,
    /// Another broker is at work.
    Wait,
    DeliverOrRefuse,
    /// The command may have arrived, and must not arrive twice, or it may have been reported as failed.
    Refuse,
}

/// How an attempt to deliver has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    NotSent,
    Unconfirmed,
    Confirmed,
    /// Another attempt would end in the same way.
    Rejected,
}

impl Outcome {
    pub fn state(self, has_lifetime: bool) -> State {
        match self {
            Self::Confirmed => State::Delivered,
            Self::Rejected => State::Refusing,
            Self::Unconfirmed if !has_lifetime => State::Refusing,
            _ => State::Open,
        }
    }
}

pub(super) fn stamp(key: &str, number: u32, fingerprint: u32, sent_ms: i64) -> Stamp {
    Stamp { id: digest(&[key.as_bytes(), &number.to_be_bytes()]), fingerprint, sent_ms, sequence: None }
}

impl Step {
    pub fn turn(self, has_lapsed: bool, has_lifetime: bool) -> Turn {
        match self.state {
            State::Delivered | State::Refused => Turn::Finished,
            State::Delivering | State::Refusing if !has_lapsed => Turn::Wait,
            State::Open => Turn::DeliverOrRefuse,
            State::Delivering if has_lifetime => Turn::DeliverOrRefuse,
            State::Delivering | State::Refusing => Turn::Refuse,
        }
    }

    pub fn then(self, state: State) -> Self {
        Self { number: self.number.saturating_add(1), state }
    }

    pub fn encode(self) -> Vec<u8> {
        [&[0, self.state as u8][..], &self.number.to_be_bytes()].concat()
    }

    pub fn decode(row: &[u8]) -> Option<Self> {
        let ([0, state], number) = row.split_first_chunk()? else { return None };
        let states = [State::Open, State::Delivering, State::Refusing, State::Delivered, State::Refused];
        Some(Self { state: *states.get(usize::from(*state))?, number: u32::from_be_bytes(number.try_into().ok()?) })
    }
}

#[cfg(test)]
mod tests {
    use tidemark_record::dedup::{Gaps, Position, Table};
    use tidemark_system::Random;

    use super::*;

    /// Three brokers see the log late, take claims for lapsed at any time, and crash between any two actions. In the
    /// second half of a run, only the claims of crashed brokers lapse, so that it ends.
    #[test]
    fn a_command_arrives_at_most_once_or_until_it_is_confirmed_and_never_fails_silently() {
        for seed in 0..5000 {
            let (random, has_lifetime) = (Random::seeded(seed), seed % 2 == 0);
            let (mut leader, mut log, mut seen) = (Table::default(), vec![Step::default()], [0; 3]);
            let (mut held, mut sent, mut confirmed, mut reported) = ([None::<Step>; 3], 0, 0, 0);
            for round in 0..600 {
                let broker = random.below(3) as usize;
                seen[broker] = (seen[broker] + random.below(2) as usize).min(log.len() - 1);
                let next = match (held[broker].take().filter(|_| !random.one_in(5)), log[seen[broker]]) {
                    (Some(own), _) if own.state == State::Delivering => {
                        let outcome =
                            [Outcome::NotSent, Outcome::Unconfirmed, Outcome::Confirmed][random.below(3) as usize];
                        sent += u32::from(outcome != Outcome::NotSent);
                        confirmed += u32::from(outcome == Outcome::Confirmed);
                        own.then(outcome.state(has_lifetime))
                    }
                    (Some(own), _) if own.state == State::Refusing => {
                        reported += 1;
                        own.then(State::Refused)
                    }
                    (_, last) => {
                        match last.turn(random.one_in(4) && (round < 300 || held == [None; 3]), has_lifetime) {
                            Turn::Finished | Turn::Wait => continue,
                            Turn::DeliverOrRefuse if has_lifetime || !random.one_in(4) => last.then(State::Delivering),
                            _ => last.then(State::Refusing),
                        }
                    }
                };
                let stamp = stamp("command", next.number, random.u64() as u32, 0);
                if !random.one_in(5) && leader.begin(&[stamp], Gaps::Allow, 0) == [None] {
                    leader.insert(&stamp, Position { offset: log.len() as i64, timestamp_ms: 0 });
                    leader.finish(&stamp);
                    log.push(Step::decode(&next.encode()).unwrap());
                    held[broker] = Some(next);
                }
            }
            assert!(has_lifetime || sent <= 1, "seed {seed}: {log:?}");
            match log[log.len() - 1].state {
                State::Delivered => assert!(confirmed > 0 && reported == 0, "seed {seed}: {log:?}"),
                state => assert!(state == State::Refused && reported > 0 && !has_lifetime, "seed {seed}: {log:?}"),
            }
        }
    }
}
