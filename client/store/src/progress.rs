//! Ends a request that has stopped moving. A slow one may take as long as it needs.

use std::{pin::pin, time::Duration};

use tidemark_system::Mutex;
use tokio::time::{Instant, timeout_at};

/// How long a request may go without progress.
pub(crate) const STALL_MAX: Duration = Duration::from_secs(30);

/// The time at which a request has last moved bytes.
#[derive(Debug)]
pub(crate) struct Progress(Mutex<Instant>);

impl Progress {
    pub fn start() -> Self {
        Self(Mutex::new(Instant::now()))
    }

    pub fn advance(&self) {
        *self.0.lock() = Instant::now();
    }

    fn deadline(&self) -> Instant {
        *self.0.lock() + STALL_MAX
    }

    /// Returns the result of `request`, or `None` once it has stalled.
    pub async fn watch<T>(&self, request: impl Future<Output = T>) -> Option<T> {
        let mut request = pin!(request);
        while Instant::now() < self.deadline() {
            if let Ok(result) = timeout_at(self.deadline(), &mut request).await {
                return Some(result);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_time_since_the_last_progress_counts() {
        let (progress, began) = (Progress::start(), Instant::now());
        let request = async {
            for _ in 0..10 {
                tokio::time::sleep(Duration::from_secs(29)).await;
                progress.advance();
            }
            std::future::pending::<()>().await;
        };
        assert_eq!(progress.watch(request).await, None);
        assert_eq!(began.elapsed().as_secs(), 320);
    }
}
