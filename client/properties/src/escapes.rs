//! Resolves the escape sequences in keys and values.

use std::{iter::Peekable, str::Chars};

use crate::Cause;

/// The unread part of a logical line.
pub(crate) struct Characters<'a> {
    rest: Peekable<Chars<'a>>,
}

impl<'a> Characters<'a> {
    pub fn new(text: &'a str) -> Self {
        Self { rest: text.chars().peekable() }
    }

    pub fn skip(&mut self, unwanted: fn(char) -> bool) {
        while self.skip_one(unwanted) {}
    }

    pub fn skip_one(&mut self, unwanted: fn(char) -> bool) -> bool {
        self.rest.next_if(|next| unwanted(*next)).is_some()
    }

    /// Reads up to the first unescaped character for which `ends` is true.
    pub fn take_until(&mut self, ends: fn(char) -> bool) -> Result<String, Cause> {
        let mut taken = String::new();
        while let Some(next) = self.rest.next_if(|next| !ends(*next)) {
            let escaped = if next == '\\' { self.rest.next() } else { None };
            taken.push(match escaped {
                None => next,
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\x0c',
                Some('u') => self.unicode()?,
                Some(other) => other,
            });
        }
        Ok(taken)
    }

    /// Reads four hexadecimal digits, and four more for a surrogate pair.
    fn unicode(&mut self) -> Result<char, Cause> {
        let mut seen = "\\u".to_owned();
        let high = self.unit(&mut seen)?;
        let mut units = vec![high];
        if (0xd800..0xdc00).contains(&high) {
            for expected in ['\\', 'u'] {
                seen.extend(self.rest.next_if_eq(&expected));
            }
            units.push(self.unit(&mut seen)?);
        }
        let mut decoded = char::decode_utf16(units);
        decoded.next().and_then(Result::ok).ok_or(Cause::Unicode(seen))
    }

    fn unit(&mut self, seen: &mut String) -> Result<u16, Cause> {
        let mut value = 0;
        for _ in 0..4 {
            let digit = self.rest.next();
            seen.extend(digit);
            let digit = digit.and_then(|digit| digit.to_digit(16)).ok_or_else(|| Cause::Unicode(seen.clone()))?;
            value = value << 4 | digit as u16;
        }
        Ok(value)
    }
}
