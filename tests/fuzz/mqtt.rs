//! Good inputs for MQTT's packets and stored rows.

use harness::mqtt::{Connect, Message, PUBREL, QOS2, RETAIN, packet, text};

pub fn connections() -> Vec<Vec<u8>> {
    let properties = [
        &[1, 1, 2, 0, 0, 0, 9, 0x23, 0, 1, 8][..],
        &text("r"),
        &[9],
        &text("c"),
        &[0x26],
        &text("mqtt-qos"),
        &text("v"),
    ]
    .concat();
    let message = Message { properties, ..Message::new(QOS2 | RETAIN, "a/b", "payload") };
    let connection = |is_v3| {
        let (connect, id) = (
            Connect { is_v3, id: "c", will: Some(("w", 5)), ..Connect::user("u", "p") },
            &[0, 1, 0][..3 - usize::from(is_v3)],
        );
        let (subscribe, unsubscribe) =
            (packet(0x82, &[id, &text("$share/g/+/#"), &[1]]), packet(0xA2, &[id, &text("#")]));
        [connect.encode(), message.encode(is_v3), packet(PUBREL, &[id]), subscribe, unsubscribe, vec![0xC0, 0, 0xE0, 0]]
            .concat()
    };
    vec![connection(true), connection(false)]
}

/// Zeros are an empty retained message. The session has one subscription, one position and one flight, all of zeros.
pub fn rows() -> Vec<Vec<u8>> {
    let list = |len| [vec![0, 0, 0, 1], vec![0; len]].concat();
    vec![vec![0; 39], [vec![0; 21], vec![0xFF; 8], vec![0; 9], list(2), list(21), list(32), list(9)].concat()]
}

pub fn files() -> Vec<Vec<u8>> {
    let passwords = format!("a:$7$101$c2FsdA==${}==\nb:$argon2id$v=19$m=64,t=1,p=1$c2FsdHNhbHQ$aGFzaA", "A".repeat(86));
    let bridge = "address a:1 [::1]\ntopic \"a b/#\" both 1 \"\" x/\nrestart_timeout 2 30\nkeepalive_interval 10";
    [bridge, "user a\ntopic deny a/+\npattern %u/#", &passwords].map(Vec::from).into()
}
