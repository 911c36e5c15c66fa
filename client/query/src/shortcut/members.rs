//! Reads and compares the members of a raw record, and notes which paths a query has found.

use tidemark_client::RawRecord;

use super::layout::Layout;
use crate::{
    language::{Comparison, NamedMember, Simple},
    short_number::ShortNumber,
};

/// The members of the current record.
#[derive(Debug)]
pub(crate) struct Members {
    pub(super) layout: Layout,
    /// The paths that were looked up, and those that were found.
    pub(super) asked: u64,
    pub(super) found: u64,
}

impl Members {
    /// Returns the JSON of a member, which is `null` if it is missing.
    #[inline]
    pub fn json<'a>(&mut self, record: &RawRecord<'a>, member: NamedMember) -> &'a [u8] {
        let json = self.layout.get(record.value.unwrap_or_default(), member.number);
        self.asked |= member.path_bit;
        if json.is_empty() {
            return b"null";
        }
        self.found |= member.path_bit;
        json
    }

    /// The inner `None` stands for NULL, and the outer one for a value that needs the whole evaluation.
    #[inline(always)]
    pub(super) fn compare(&mut self, record: &RawRecord<'_>, comparison: &Comparison) -> Option<Option<bool>> {
        Some(match comparison {
            Comparison::OfNumbers([one, other], holds) => {
                let numbers = self.number(record, *one)?.zip(self.number(record, *other)?);
                numbers.and_then(|(one, other)| one.double.partial_cmp(&other.double)).map(holds)
            }
            Comparison::OfTexts(operand, texts, if_equal) => {
                self.text(record, *operand)?.map(|text| texts.iter().any(|own| own.as_bytes() == text) == *if_equal)
            }
        })
    }

    #[inline]
    fn text<'a>(&mut self, record: &RawRecord<'a>, operand: Simple) -> Option<Option<&'a [u8]>> {
        match operand {
            Simple::Key => Some(record.key),
            Simple::Member(member) => match self.json(record, member) {
                [b'"', text @ .., _] if text.iter().all(|byte| *byte != b'\\') => Some(Some(text)),
                b"null" => Some(None),
                _ => None,
            },
            Simple::Number(_) | Simple::Topic => None,
        }
    }

    #[inline(always)]
    fn number(&mut self, record: &RawRecord<'_>, operand: Simple) -> Option<Option<ShortNumber>> {
        match operand {
            Simple::Number(number) => Some(Some(number)),
            Simple::Member(member) => ShortNumber::or_null(self.json(record, member)),
            Simple::Key | Simple::Topic => None,
        }
    }
}
