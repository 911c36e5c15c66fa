//! The entry points for fuzzing. Each takes what a client or another site could send.

use bytes::{Bytes, BytesMut};
use tidemark_client::Record;
use tidemark_server_gateway::GuardedRecord;

use crate::{
    address::{Address, AddressRules},
    amqp,
    fault::{Outcome, Result},
    message::{Envelope, Filter, Message, Restored, hono},
    router,
    stomp::{self, Scanner, Version},
};

/// Takes AMQP's frames, which are also read as those of a router.
pub fn amqp_frames(mut bytes: &[u8]) {
    let mut filter = Filter::default();
    while let Some(whole) = amqp::Frame::len(bytes, u32::MAX).ok().flatten().and_then(|len| bytes.split_off(..len)) {
        router::Frame::decode(&Bytes::copy_from_slice(&whole[4..]));
        let Ok(frame) = amqp::Frame::parse(whole) else { return };
        frame.fields.values().filter_map(Outcome::decode).for_each(|outcome| drop(outcome.encode()));
        if let Ok(wish) = amqp::wish_of(frame.fields)
            && !wish.address.is_empty()
        {
            drop(Address::parse(&wish.address, &AddressRules::default()));
            filter = Filter::new(&wish.selector, None).unwrap_or_default();
        }
        filter.takes(frame.payload, 0);
        drop(store_and_restore(&Bytes::copy_from_slice(frame.payload)));
    }
}

/// Takes STOMP's frames, which arrive in small pieces.
///
/// # Panics
/// A frame has become an invalid message.
pub fn stomp_frames(bytes: &[u8]) {
    let (mut input, mut scanner) = (BytesMut::new(), Scanner::default());
    for piece in bytes.chunks(7) {
        input.extend_from_slice(piece);
        let Ok(len) = scanner.len(&mut input, 1 << 20) else { return };
        let Some(whole) = len.map(|len| input.split_to(len)) else { continue };
        scanner = Scanner::default();
        for version in [Version::V10, Version::V12] {
            if let Ok(message) =
                stomp::Frame::parse(&whole, version).and_then(|frame| stomp::to_message(&frame, None, 0))
            {
                assert_eq!(store_and_restore(&message.into()), Ok(()));
            }
        }
    }
}

/// A message must come back unchanged, and any record must give a valid message and one frame of STOMP.
fn store_and_restore(bytes: &Bytes) -> Result {
    let message = Message::parse(bytes)?;
    drop(hono::command_record(&message, "acme"));
    let due_ms = message.due_ms(0).unwrap_or_default();
    let stored = message.to_record(bytes, Envelope { user: Some("user"), origin: 7, due_ms, ..Envelope::default() });
    let record = GuardedRecord::new(
        "t",
        0,
        Record { offset: 0, timestamp_ms: 0, key: stored.key, value: stored.value, headers: stored.headers },
    );
    for is_rebuilt in [false, true] {
        let (restored, mut frame) = (Restored::of(&record, 0, 0, is_rebuilt), Vec::new());
        let again = Message::parse(&restored.bytes).unwrap_or_default();
        assert_eq!(again.payload(), message.payload());
        assert!(
            is_rebuilt
                || (again.annotations, again.properties, again.application, restored.origin)
                    == (message.annotations, message.properties, message.application, 7)
        );
        stomp::write_message(&again, &[], Version::V10, &mut frame);
        let found = Scanner::default().len(&mut frame[..].into(), usize::MAX);
        assert!(found == Ok(Some(frame.len())) || frame.len() > 1000, "{found:?}");
    }
    Ok(())
}
