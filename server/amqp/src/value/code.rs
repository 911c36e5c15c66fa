//! The descriptors that the broker knows. A client may send the name of one in place of its number.

macro_rules! descriptors {
    ($($constant:ident $number:literal $name:literal $fields:literal,)*) => {
        $(#[doc = concat!("`", $name, "`.")] pub const $constant: u64 = $number;)*

        pub(super) fn named(name: &str) -> u64 {
            match name {
                $($name => $number,)*
                _ => u64::MAX,
            }
        }

        /// Returns how many fields are written. Some clients fail on a list that leaves out its last nulls.
        pub(super) fn fields(number: u64) -> usize {
            match number {
                $($number => $fields,)*
                _ => 0,
            }
        }
    };
}

descriptors! {
    OPEN 0x10 "amqp:open:list" 10,
    BEGIN 0x11 "amqp:begin:list" 8,
    ATTACH 0x12 "amqp:attach:list" 14,
    FLOW 0x13 "amqp:flow:list" 11,
    TRANSFER 0x14 "amqp:transfer:list" 11,
    DISPOSITION 0x15 "amqp:disposition:list" 6,
    DETACH 0x16 "amqp:detach:list" 3,
    END 0x17 "amqp:end:list" 1,
    CLOSE 0x18 "amqp:close:list" 1,
    ERROR 0x1d "amqp:error:list" 3,
    ACCEPTED 0x24 "amqp:accepted:list" 0,
    REJECTED 0x25 "amqp:rejected:list" 1,
    RELEASED 0x26 "amqp:released:list" 0,
    MODIFIED 0x27 "amqp:modified:list" 3,
    SOURCE 0x28 "amqp:source:list" 11,
    TARGET 0x29 "amqp:target:list" 7,
    COORDINATOR 0x30 "amqp:coordinator:list" 1,
    DECLARE 0x31 "amqp:declare:list" 1,
    DISCHARGE 0x32 "amqp:discharge:list" 2,
    DECLARED 0x33 "amqp:declared:list" 1,
    TRANSACTIONAL 0x34 "amqp:transactional-state:list" 2,
    SASL_MECHANISMS 0x40 "amqp:sasl-mechanisms:list" 1,
    SASL_INIT 0x41 "amqp:sasl-init:list" 3,
    SASL_CHALLENGE 0x42 "amqp:sasl-challenge:list" 1,
    SASL_RESPONSE 0x43 "amqp:sasl-response:list" 1,
    SASL_OUTCOME 0x44 "amqp:sasl-outcome:list" 2,
    HEADER 0x70 "amqp:header:list" 0,
    DELIVERY_ANNOTATIONS 0x71 "amqp:delivery-annotations:map" 0,
    ANNOTATIONS 0x72 "amqp:message-annotations:map" 0,
    PROPERTIES 0x73 "amqp:properties:list" 0,
    APPLICATION 0x74 "amqp:application-properties:map" 0,
    DATA 0x75 "amqp:data:binary" 0,
    SEQUENCE 0x76 "amqp:amqp-sequence:list" 0,
    VALUE 0x77 "amqp:amqp-value:*" 0,
    FOOTER 0x78 "amqp:footer:map" 0,
    NO_LOCAL 0x468c_0000_0003 "apache.org:no-local-filter:list" 0,
    SELECTOR 0x468c_0000_0004 "apache.org:selector-filter:string" 0,
    // This filter has only a name, so the number is never sent.
    STREAM_OFFSET 0xffff_ffff_0000_0001 "rabbitmq:stream-offset-spec" 0,
}
