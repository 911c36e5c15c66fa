//! Requests and frames, in pieces of every size.

use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex, split};

use super::{WebSocketRules, accept};

fn request(more: &str) -> Vec<u8> {
    format!("GET /any HTTP/1.1\r\nHost: pi:9001\r\nUpgrade: WebSocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: a2V5\r\n{more}\r\n").into()
}

fn frame(first: u8, payload: &[u8]) -> Vec<u8> {
    let (mask, len) = ([1, 2, 4, 8], (payload.len() as u64).to_be_bytes());
    let len = match payload.len() {
        ..126 => vec![0x80 | len[7]],
        126..1000 => [&[0xFE], &len[6..]].concat(),
        _ => [&[0xFF], &len[..]].concat(),
    };
    [vec![first], len, mask.to_vec(), payload.iter().zip(mask.iter().cycle()).map(|(byte, mask)| byte ^ mask).collect()]
        .concat()
}

/// Returns what the protocol reads, and what the client gets.
async fn exchange(sent: &[u8], piece: usize, allows_own_host: bool) -> (Vec<u8>, Vec<u8>) {
    let rules = WebSocketRules { subprotocols: &["mqtt"], origins: vec!["https://app".to_owned()], allows_own_host };
    let ((client, server), mut read, mut answer) = (duplex(piece), Vec::new(), Vec::new());
    let (mut reader, mut writer) = split(client);
    let serve = async {
        let mut stream = accept(Box::new(server), &rules).await?;
        stream.read_to_end(&mut read).await?;
        stream.flush().await?;
        stream.shutdown().await
    };
    let _ = tokio::join!(serve, reader.read_to_end(&mut answer), async {
        writer.write_all(sent).await.and(writer.shutdown().await)
    });
    (read, answer)
}

#[tokio::test]
async fn fragments_with_a_ping_between_them_give_their_bytes() {
    let bytes: Vec<_> = (0..=255).cycle().take(2000).collect();
    let frames = [
        (2, &bytes[..3]),
        (0x89, b"hi"),
        (0, &[]),
        (0x80, &bytes[3..300]),
        (0x8A, b"x"),
        (0x81, &bytes[300..]),
        (0x88, &[]),
    ];
    let sent =
        [request(""), frames.map(|(first, payload)| frame(first, payload)).concat(), frame(0x82, b"late")].concat();
    for piece in (1..20).chain([4096]) {
        let (read, answer) = exchange(&sent, piece, false).await;
        assert_eq!(read, bytes);
        assert!(answer.ends_with(b"\r\n\r\n\x8A\x02hi\x88\x02\x03\xE8"), "{}", answer.escape_ascii());
        assert_eq!(exchange(&bytes, piece, false).await.0, bytes);
    }
}

#[tokio::test]
async fn an_invalid_frame_closes_the_connection() {
    for invalid in [
        vec![0x82, 1, 0],
        frame(0xC2, b"x"),
        frame(0x80, b"x"),
        frame(0x83, b""),
        frame(9, b""),
        frame(0x89, &[0; 126]),
    ] {
        let (read, answer) = exchange(&[request(""), invalid, frame(0x82, b"x")].concat(), 4096, false).await;
        assert!(read.is_empty() && answer.ends_with(b"\x88\x02\x03\xEA"), "{}", answer.escape_ascii());
    }
    let endless = [&request("")[..], &[0x82], &[0xFF; 9], &[0; 4], b"abc"].concat();
    assert_eq!(exchange(&endless, 4096, false).await.0, b"abc");
}

#[tokio::test]
async fn the_origin_and_the_subprotocol_decide() {
    for (header, statuses) in [
        ("Origin: https://PI:9001", ["101", "101"]),
        ("Origin: http://pi:8123", ["403", "101"]),
        ("Origin: https://app", ["101", "101"]),
        ("Origin: https://app\r\nOrigin: https://pi.example:9001", ["403", "403"]),
        ("Origin: https://front\r\nX-Forwarded-Host: front:443", ["101", "101"]),
        ("Origin: null", ["403", "403"]),
        ("Sec-WebSocket-Protocol: chat, mqtt", ["101", "101"]),
        ("Sec-WebSocket-Protocol: chat", ["400", "400"]),
        ("Sec-WebSocket-Version: 8", ["426", "426"]),
        (&format!("Cookie: {:40000}", ""), ["431", "431"]),
    ] {
        for (allows_own_host, status) in [false, true].into_iter().zip(statuses) {
            let answer = exchange(&request(&format!("{header}\r\n")), 4096, allows_own_host).await.1;
            assert_eq!(&answer[9..12], status.as_bytes(), "{header:.50}");
        }
    }
}
