//! Copies bytes between two connections, as the streams that OpenStream begins need it.

use std::{io, time::Duration};

use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split},
    sync::watch,
    time::sleep,
};

/// TCP does not show whether a client has left or has only finished sending. A service that hangs would keep the streams
/// of all who have left, so one direction may be silent only this long after the other has ended.
const HALF_CLOSED_SILENCE_MAX: Duration = Duration::from_secs(60);
const BUFFER_BYTES: usize = 8 << 10;

/// Returns when both directions have ended. A failure reaches both sides as a reset.
pub async fn splice(one: impl AsyncRead + AsyncWrite + Send, other: impl AsyncRead + AsyncWrite + Send) {
    let (mut one, mut other, has_ended) = (split(one), split(other), watch::Sender::new(false));
    let _ = tokio::try_join!(copy(&mut one.0, &mut other.1, &has_ended), copy(&mut other.0, &mut one.1, &has_ended));
}

async fn copy(
    from: &mut (dyn AsyncRead + Send + Unpin),
    to: &mut (dyn AsyncWrite + Send + Unpin),
    has_ended: &watch::Sender<bool>,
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
        if len == 0 {
            to.shutdown().await?;
            has_ended.send_replace(true);
            return Ok(());
        }
        to.write_all(&buffer).await?;
        to.flush().await?;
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
