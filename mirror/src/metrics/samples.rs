//! Rate, minimum, maximum and average over the last 30 to 60 seconds, which is the period that Kafka's metrics use.

use std::time::Duration;

use tokio::time::Instant;

const WINDOW: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy)]
struct Window {
    start: Instant,
    count: f64,
    sum: f64,
    min: f64,
    max: f64,
}

/// Statistics of one measured quantity. Minimum, maximum and average are `None` without a recent value.
#[derive(Debug, Clone, Default)]
pub(super) struct Samples {
    /// The current window and the one before it.
    windows: [Option<Window>; 2],
    pub last: Option<f64>,
    /// The sum of all values since the process started.
    pub total: f64,
}

impl Samples {
    pub fn record(&mut self, value: f64) {
        let now = Instant::now();
        self.last = Some(value);
        self.total += value;
        match &mut self.windows[0] {
            Some(window) if now - window.start < WINDOW => {
                window.count += 1.0;
                window.sum += value;
                window.min = window.min.min(value);
                window.max = window.max.max(value);
            }
            current => {
                self.windows[1] =
                    current.replace(Window { start: now, count: 1.0, sum: value, min: value, max: value });
            }
        }
    }

    fn recent(&self) -> impl Iterator<Item = &Window> {
        self.windows.iter().flatten().filter(|window| window.start.elapsed() < 2 * WINDOW)
    }

    fn sum(&self) -> f64 {
        self.recent().fold(0.0, |sum, window| sum + window.sum)
    }

    pub fn per_second(&self) -> f64 {
        let period = self.recent().map(|window| window.start.elapsed()).fold(WINDOW, Duration::max);
        self.sum() / period.as_secs_f64()
    }

    pub fn min(&self) -> Option<f64> {
        self.recent().map(|window| window.min).reduce(f64::min)
    }

    pub fn max(&self) -> Option<f64> {
        self.recent().map(|window| window.max).reduce(f64::max)
    }

    pub fn average(&self) -> Option<f64> {
        let count: f64 = self.recent().map(|window| window.count).sum();
        (count > 0.0).then(|| self.sum() / count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn old_values_leave_the_statistics_and_stay_in_the_total() {
        let mut samples = Samples::default();
        samples.record(100.0);
        tokio::time::advance(Duration::from_secs(40)).await;
        samples.record(20.0);
        assert_eq!((samples.min(), samples.max(), samples.average()), (Some(20.0), Some(100.0), Some(60.0)));
        assert_eq!(samples.per_second(), 3.0);
        tokio::time::advance(Duration::from_secs(61)).await;
        assert_eq!((samples.max(), samples.per_second(), samples.total), (None, 0.0, 120.0));
    }
}
