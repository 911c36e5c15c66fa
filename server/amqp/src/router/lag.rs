//! Tells how long a message was held up on its stream, without trusting anybody's wall clock. Each frame has the time
//! since its sender has opened the stream, and the quickest frame shows what no delay looks like.

/// Two clocks run apart by at most one part in this many.
const DRIFT: i64 = 5000;

/// The smallest difference between this side's clock and the stamps, and when that was known.
#[derive(Default)]
pub(super) struct Lag(Option<(i64, i64)>);

impl Lag {
    /// Returns how much longer a frame has taken than the quickest. It errs towards too little.
    pub fn of(&mut self, stamp_ms: i64, now_ms: i64) -> i64 {
        let (difference, least) = (
            now_ms.saturating_sub(stamp_ms),
            self.0.map(|(least, at_ms)| least.saturating_add((now_ms - at_ms) / DRIFT)),
        );
        if least.is_none_or(|least| difference < least) {
            self.0 = Some((difference, now_ms));
        }
        least.map_or(0, |least| difference.saturating_sub(least).max(0))
    }

    /// Takes the answer to a question. It cannot have been sent before that, unless the other clock has stood still.
    pub fn correct(&mut self, asked_ms: i64, stamp_ms: i64) {
        self.0.iter_mut().for_each(|(least, _)| *least = asked_ms.saturating_sub(stamp_ms).max(*least));
    }
}

#[test]
fn a_delay_counts_and_a_drifting_or_paused_clock_does_not() {
    let mut lag = Lag::default();
    assert_eq!([lag.of(0, 300), lag.of(10, 4310), lag.of(86_392_000, 86_400_300)], [0, 4000, 0]);
    assert!(lag.of(86_392_001, 86_460_301) > 59_000);
    lag.correct(86_460_301, 86_392_601);
    assert!(lag.of(86_393_001, 86_461_301) <= 600);
}
