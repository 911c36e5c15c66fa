//! Finds what the decoding of a message drops without a word: the high bits of an integer whose type a device's firmware has
//! widened, and unknown fields in the entries of a map.

use prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{Kind, MessageDescriptor};

/// Returns a sentence about the first of these. The data must have been decoded as this message, which bounds its depth.
pub(super) fn find(message: &MessageDescriptor, mut data: &[u8]) -> Option<String> {
    while !data.is_empty() {
        let (number, wire_type) = decode_key(&mut data).ok()?;
        let mut numbers = match wire_type {
            WireType::Varint => data.split_off(..=data.iter().position(|byte| *byte < 0x80)?)?,
            WireType::LengthDelimited => {
                let length = usize::try_from(decode_varint(&mut data).ok()?).ok()?;
                data.split_off(..length)?
            }
            WireType::SixtyFourBit => data.split_off(..8)?,
            WireType::ThirtyTwoBit => data.split_off(..4)?,
            WireType::StartGroup | WireType::EndGroup => return None,
        };
        let Some(field) = message.get_field(number) else {
            return Some(format!("the message {} has no field {number}", message.name()));
        };
        let range = match field.kind() {
            Kind::Int32 | Kind::Enum(_) => i64::from(i32::MIN)..=i64::from(i32::MAX),
            Kind::Uint32 | Kind::Sint32 => 0..=i64::from(u32::MAX),
            Kind::Bool => 0..=1,
            Kind::Message(inner) if let Some(found) = find(&inner, numbers) => return Some(found),
            _ => continue,
        };
        if std::iter::from_fn(|| decode_varint(&mut numbers).ok()).any(|bits| !range.contains(&bits.cast_signed())) {
            return Some(format!("a number is too large for the field {} of {}", field.name(), message.name()));
        }
    }
    None
}
