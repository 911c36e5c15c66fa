//! Good inputs for the frames of AMQP and STOMP.

use crate::amqp_client::*;

pub fn frames() -> Vec<Vec<u8>> {
    let source = source(
        "t?from=-1h&partition=0",
        "n / 0x2 > 1.5f AND (s LIKE 'a%' OR JMSType IN ('b')) AND NOT s IS NULL",
        &["topic", "shared"],
    );
    let properties = [
        (TO, Field::String("command/acme/pump")),
        (REPLY_TO, Field::String("command_response/acme/r")),
        (CORRELATION_ID, Field::ULong(7)),
    ];
    let application = [("n", Field::Int(9)), ("s", Field::String("a:\n")), ("AMQ_SCHEDULED_DELAY", Field::Long(5))];
    let map = Field::Map(&[Field::Symbol("k"), Field::Symbols(&["a", "b"]), Field::Timestamp(1), ACCEPTED]);
    let structured = [
        Field::Composite(code::HEADER, &[Field::UInt(1); 5]),
        Field::Described(code::ANNOTATIONS, &map),
        Field::Described(code::VALUE, &map),
    ];
    let stream = |message: Vec<u8>| {
        let (mut out, mut attach) = (Vec::new(), [Field::String("name|global2"); 6]);
        attach[5] = Field::Raw(&source);
        Field::Composite(code::ATTACH, &attach).write_frame(0, &[], &mut out);
        // This is a message between routers.
        Field::Composite(
            2,
            &[
                Field::String("direct/a"),
                Field::UByte(1),
                Field::ULong(1),
                Field::UByte(1),
                FAILED,
                Field::Long(9),
                Field::Long(9),
            ],
        )
        .write_frame(0, &message, &mut out);
        out
    };
    [message("text", &properties, &application), structured.map(Field::to_vec).concat()].map(stream).into()
}

pub fn stomp_frames() -> Vec<Vec<u8>> {
    vec![b"\nSEND\r\ndestination:t\r\na\\cb:c\\n\r\ntype:x\r\n\r\ntext\0\nSEND\ncontent-length:3\npriority:7\nexpires:9\nJMSXGroupID:g\n\n\0\xff\n\0".to_vec()]
}
