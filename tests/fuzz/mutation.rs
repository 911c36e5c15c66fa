//! Mutates valid inputs. The same seed gives the same mutations.

/// Boundary values of one to eight bytes that tend to break arithmetic.
const EDGES: &[&[u8]] = &[
    &[0],
    &[0xff],
    &[0x7f],
    &[0x80],
    &[0xff, 0xff],
    &[0x7f, 0xff],
    &[0x7f, 0xff, 0xff, 0xff],
    &[0x80, 0, 0, 0],
    &[0xff, 0xff, 0xff, 0xff],
    &[0xff, 0xff, 0xff, 0xff, 0x0f],
    &[0xfe, 0xff, 0xff, 0xff, 0x0f],
    &[0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff],
    &[0x80, 0, 0, 0, 0, 0, 0, 0],
];
/// Longest input.
const LEN_MAX: usize = 64 * 1024;

/// Seeded choices, which are the same on every platform.
pub struct Random(tidemark_system::Random);

impl Random {
    pub fn new(seed: u64) -> Self {
        Self(tidemark_system::Random::seeded(seed))
    }

    /// Returns a number below `end`, or 0 if `end` is 0.
    fn below(&mut self, end: usize) -> usize {
        self.0.below(end as u64) as usize
    }

    /// A random input with one to eight mutations.
    pub fn damaged(&mut self, good: &[Vec<u8>]) -> Vec<u8> {
        let mut out = good[self.below(good.len())].clone();
        for _ in 0..=self.below(8) {
            self.mutate_once(&mut out, good);
        }
        out.truncate(LEN_MAX);
        out
    }

    fn mutate_once(&mut self, out: &mut Vec<u8>, good: &[Vec<u8>]) {
        let at = self.below(out.len() + 1);
        match self.below(7) {
            0 if at < out.len() => out[at] ^= 1 << self.below(8),
            1 if at < out.len() => out[at] = self.0.u64() as u8,
            2 => {
                let edge = EDGES[self.below(EDGES.len())];
                let end = (at + edge.len()).min(out.len());
                out[at..end].copy_from_slice(&edge[..end - at]);
            }
            3 => out.truncate(at),
            4 => {
                let edge = EDGES[self.below(EDGES.len())];
                out.splice(at..at, edge.iter().copied());
            }
            5 => {
                let end = (at + self.below(64)).min(out.len());
                out.drain(at..end);
            }
            _ => {
                // Splice in the tail of another input.
                let other = &good[self.below(good.len())];
                let from = self.below(other.len() + 1);
                out.truncate(at);
                out.extend_from_slice(&other[from..]);
            }
        }
    }
}
