//! Counts the bytes of the link in both directions, and compares them with the budgets for the day and the month.

use std::{
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    task::{Context, Poll},
    time::Duration,
};

use futures_util::FutureExt;
use jiff::{Timestamp, tz::Offset};
use serde::{Deserialize, Serialize};
use tidemark_client::wire::edge::BUDGETS;
use tidemark_system::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::Instant,
};

use super::Edge;
use crate::{error::Result, host::Wire, rows};

const ROW: &str = "usage";
const INTERVAL: Duration = Duration::from_secs(1);
/// The count is stored after each hundredth of a budget, and after this time.
const STORE_INTERVAL: Duration = Duration::from_secs(3600);

/// The number of the day and of the month, each with its bytes.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct Usage([(i64, u64); 2]);

#[derive(Default)]
pub(super) struct Meter {
    /// The bytes that `usage` lacks.
    uncounted: Arc<AtomicU64>,
    /// `None` until it is read from the table.
    usage: Mutex<Option<Usage>>,
    /// The core's time at a moment. A wrong clock at the edge must not begin a new period.
    pub core_time: Mutex<Option<(i64, Instant)>>,
}

impl Meter {
    pub fn count(&self, wire: Wire) -> Wire {
        Box::new(Counted(wire, self.uncounted.clone()))
    }

    /// Another broker of the site may count next.
    pub fn forget(&self) {
        *self.core_time.lock() = None;
        *self.usage.lock() = None;
    }
}

impl Edge {
    fn usage(&self) -> Usage {
        let stored = || rows::get(&self.table.rows(), ROW).unwrap_or_default();
        let Some((core_ms, at)) = *self.meter.core_time.lock() else { return stored() };
        let now_ms = core_ms.saturating_add(at.elapsed().as_millis() as i64);
        let date = Offset::UTC.to_datetime(Timestamp::from_millisecond(now_ms).unwrap_or_default());
        let (periods, mut known) =
            ([now_ms / 86_400_000, i64::from(date.year()) * 12 + i64::from(date.month())], self.meter.usage.lock());
        let (usage, new) = (known.get_or_insert_with(stored), self.meter.uncounted.swap(0, Relaxed));
        for (counted, period) in usage.0.iter_mut().zip(periods) {
            *counted = (period, new + if counted.0 == period { counted.1 } else { 0 });
        }
        *usage
    }

    fn budgets(&self) -> [Option<u64>; 2] {
        BUDGETS.map(|key| self.site.host.setting(None, key)?.parse().ok())
    }

    /// Returns the bytes of the day and of the month.
    pub(super) fn bytes_used(&self) -> [u64; 2] {
        self.usage().0.map(|(_, bytes)| bytes)
    }

    pub(super) fn bytes_left(&self) -> Option<u64> {
        let left = |(budget, period): (Option<u64>, usize)| Some(budget?.saturating_sub(self.bytes_used()[period]));
        self.budgets().into_iter().zip(0..).filter_map(left).min()
    }

    pub(super) fn budget_problem(&self) -> Option<String> {
        let mut all = self.budgets().into_iter().zip(self.bytes_used()).zip(["day", "month"]).rev();
        all.find_map(|((budget, used), period)| {
            let budget = budget.filter(|budget| used >= *budget)?;
            Some(format!("its budget of {budget} bytes a {period} is used up, so only topics with high priority travel until the next {period}"))
        })
    }

    pub(super) async fn store_usage(&self) -> Result<()> {
        if self.meter.usage.lock().is_none() {
            return Ok(());
        }
        let row = rows::put(ROW, &self.usage());
        Ok(self.table.update(&mut |_| vec![row.clone()]).await?)
    }

    /// Stores the count, and wakes the mirrors when a budget is used up or has room again. It never returns.
    pub(super) async fn keep_budget(&self) {
        let job = self.job("link-budget", "the bytes of the link cannot be stored").every(INTERVAL);
        let begin = || Stored { bytes: 0, at: Instant::now(), problem: None };
        job.run_with(begin, |stored, turn| self.watch_budget(stored, turn.is_failing()).boxed()).await;
    }

    async fn watch_budget(&self, stored: &mut Stored, has_failed: bool) -> Result<()> {
        let step = self.budgets().into_iter().flatten().min().map(|budget| budget / 100);
        let used = self.bytes_used()[1];
        let has_changed = std::mem::replace(&mut stored.problem, self.budget_problem()) != stored.problem;
        if has_changed {
            stored.problem.iter().for_each(|problem| tracing::warn!("the link: {problem}"));
            self.mirrors.lock().iter().for_each(|mirrors| mirrors.wake_for_own_topics(true));
        }
        let has_grown = step.is_some_and(|step| used.abs_diff(stored.bytes) > step.max(10_000));
        if has_changed || has_failed || has_grown || stored.at.elapsed() > STORE_INTERVAL {
            self.store_usage().await?;
            stored.bytes = used;
            stored.at = Instant::now();
        }
        Ok(())
    }
}

/// The count of the month when it was last stored.
struct Stored {
    bytes: u64,
    at: Instant,
    problem: Option<String>,
}

struct Counted(Wire, Arc<AtomicU64>);

impl AsyncRead for Counted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        Pin::new(&mut self.0)
            .poll_read(cx, into)
            .map_ok(|()| _ = self.1.fetch_add((into.filled().len() - before) as u64, Relaxed))
    }
}

impl AsyncWrite for Counted {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0)
            .poll_write_vectored(cx, parts)
            .map(|written| written.inspect(|len| _ = self.1.fetch_add(*len as u64, Relaxed)))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
