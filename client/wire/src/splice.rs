//! Copies bytes between two connections, as the streams that OpenStream begins need it.

use std::{
    io,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split},
    sync::watch,
    time::{sleep, timeout},
};

/// TCP does not show whether a client has left or has only finished sending. A service that hangs would keep the streams
/// of all who have left, so one direction may be silent only this long after the other has ended.
const HALF_CLOSED_SILENCE_MAX: Duration = Duration::from_secs(60);
/// A side that takes no more bytes may have said why. Its last bytes get this time to be passed on.
const LAST_BYTES_WITHIN: Duration = Duration::from_secs(5);
/// A reset discards what a socket has not sent yet, so it follows after this time.
const RESET_AFTER: Duration = Duration::from_millis(250);
const BUFFER_BYTES: usize = 8 << 10;

#[derive(Default)]
struct Ends {
    /// Whether a direction has ended in good order.
    has_ended: watch::Sender<bool>,
    /// A socket reports a reset only once. If a write has taken that, a read looks like a proper end.
    is_reset: AtomicBool,
}

/// Returns when both directions have ended. A failure reaches both sides as a reset, after the bytes before it.
pub async fn splice(one: impl AsyncRead + AsyncWrite + Send, other: impl AsyncRead + AsyncWrite + Send) {
    let (mut one, mut other, ends) = (split(one), split(other), Ends::default());
    if tokio::try_join!(copy(&mut one.0, &mut other.1, &ends), copy(&mut other.0, &mut one.1, &ends)).is_err() {
        sleep(RESET_AFTER).await;
    }
}

async fn copy(
    from: &mut (dyn AsyncRead + Send + Unpin),
    to: &mut (dyn AsyncWrite + Send + Unpin),
    Ends { has_ended, is_reset }: &Ends,
) -> io::Result<()> {
    let (mut buffer, mut other) = (Vec::with_capacity(BUFFER_BYTES), has_ended.subscribe());
    loop {
        let silence = async {
            drop(other.wait_for(|has_ended| *has_ended).await);
            sleep(HALF_CLOSED_SILENCE_MAX).await;
        };
        let len = tokio::select! {
            biased;
            read = from.read_buf(&mut buffer) => read?,
            () = silence => return Err(io::ErrorKind::TimedOut.into()),
        };
        let written = match len {
            0 if is_reset.load(Relaxed) => return Err(io::ErrorKind::ConnectionReset.into()),
            0 => to.shutdown().await,
            _ => async { to.write_all(&buffer).await.and(to.flush().await) }.await,
        };
        if let Err(error) = written {
            is_reset.fetch_or(error.kind() != io::ErrorKind::BrokenPipe, Relaxed);
            drop(timeout(LAST_BYTES_WITHIN, other.wait_for(|has_ended| *has_ended)).await);
            return Err(error);
        } else if len == 0 {
            has_ended.send_replace(true);
            return Ok(());
        }
        buffer.clear();
    }
}

#[cfg(test)]
mod tests {
    use tokio::{io::duplex, time::timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_silence_after_a_half_close_ends_a_connection() {
        let ((mut client, one), (mut service, other)) = (duplex(64), duplex(64));
        let mut copying = Box::pin(splice(one, other));
        assert!(timeout(HALF_CLOSED_SILENCE_MAX * 9, &mut copying).await.is_err());
        client.shutdown().await.unwrap();
        for byte in 0..5 {
            service.write_u8(byte).await.unwrap();
            assert!(timeout(HALF_CLOSED_SILENCE_MAX / 2, &mut copying).await.is_err());
            assert_eq!(client.read_u8().await.unwrap(), byte);
        }
        timeout(HALF_CLOSED_SILENCE_MAX, copying).await.unwrap();
    }
}
