//! Reads values without allocating. [`Value::read`] checks all sizes and the depth, so later steps cannot fail.

use super::code;

const DEPTH_MAX: u8 = 32;
/// The elements of an array can take no bytes at all. A value may have this many items beyond one for each byte.
const SPARE_ITEMS: usize = 1024;

/// A value of any type. Integers lose their width.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
#[allow(missing_docs, reason = "the variants have the names of the types")]
pub enum Value<'a> {
    #[default]
    Null,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    Float(f32),
    Double(f64),
    Decimal(&'a [u8]),
    Char(u32),
    Timestamp(i64),
    Uuid(&'a [u8; 16]),
    Binary(&'a [u8]),
    String(&'a str),
    Symbol(&'a str),
    /// A list or an array.
    List(Items<'a>),
    Map(Items<'a>),
    /// The descriptor, and the encoded value.
    Described(u64, &'a [u8]),
}

/// The items of a list or an array, or the keys and values of a map.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Items<'a> {
    bytes: &'a [u8],
    count: u32,
    /// The constructor that all elements of an array share.
    shared: Option<u8>,
}

fn number(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Reads one value, without looking into a list or a map.
fn outline<'a>(bytes: &mut &'a [u8], shared: Option<u8>, depth: u8) -> Option<Value<'a>> {
    let kind = shared.or_else(|| bytes.split_off_first().copied())?;
    if kind == 0 {
        let descriptor = descriptor(bytes)?;
        let inner = *bytes;
        outline(bytes, None, depth.checked_sub(1)?)?;
        return Some(Value::Described(descriptor, &inner[..inner.len() - bytes.len()]));
    }
    let width = if kind & 0x10 == 0 { 1 } else { 4 };
    let len = match kind >> 4 {
        ..=4 => 0,
        class @ 5..=9 => 1 << (class - 5),
        _ => number(bytes.split_off(..width)?) as usize,
    };
    let mut data = bytes.split_off(..len)?;
    Some(match kind {
        0x40 => Value::Null,
        0x41 | 0x42 | 0x56 => Value::Bool(kind == 0x41 || number(data) != 0),
        0x43 | 0x44 | 0x50 | 0x52 | 0x53 | 0x60 | 0x70 | 0x80 => Value::Unsigned(number(data)),
        0x51 | 0x54 | 0x55 | 0x61 | 0x71 | 0x81 => {
            Value::Signed((number(data) as i64) << (64 - 8 * len) >> (64 - 8 * len))
        }
        0x72 => Value::Float(f32::from_bits(number(data) as u32)),
        0x82 => Value::Double(f64::from_bits(number(data))),
        0x74 | 0x84 | 0x94 => Value::Decimal(data),
        0x73 => Value::Char(number(data) as u32),
        0x83 => Value::Timestamp(number(data) as i64),
        0x98 => Value::Uuid(data.first_chunk()?),
        0xa0 | 0xb0 => Value::Binary(data),
        0xa1 | 0xb1 => Value::String(str::from_utf8(data).ok()?),
        0xa3 | 0xb3 => Value::Symbol(str::from_utf8(data).ok()?),
        0x45 => Value::List(Items::default()),
        0xc0 | 0xd0 | 0xc1 | 0xd1 | 0xe0 | 0xf0 => {
            let (count, mut shared) = (number(data.split_off(..width)?) as u32, None);
            while kind >= 0xe0 && shared.is_none() && !data.is_empty() {
                shared = data.split_off_first().copied().filter(|kind| *kind != 0);
                if shared.is_none() {
                    descriptor(&mut data)?;
                }
            }
            let items = Items { bytes: data, count, shared };
            if kind & 1 == 0 { Value::List(items) } else { Value::Map(count.is_multiple_of(2).then_some(items)?) }
        }
        _ => return None,
    })
}

fn descriptor(bytes: &mut &[u8]) -> Option<u64> {
    match outline(bytes.first().is_some_and(|kind| (1..0xc0).contains(kind)).then_some(bytes)?, None, 0)? {
        Value::Unsigned(number) => Some(number),
        other => Some(code::named(other.text().unwrap_or_default())),
    }
}

impl<'a> Value<'a> {
    /// Reads one value. Returns `None` if it is malformed, or nested more than 32 levels deep.
    pub fn read(bytes: &mut &'a [u8]) -> Option<Self> {
        Self::read_among(bytes, &mut Self::items_max(bytes))
    }

    /// Returns how many items all values in these bytes may have.
    pub(crate) fn items_max(bytes: &[u8]) -> usize {
        bytes.len() + SPARE_ITEMS
    }

    pub(crate) fn read_among(bytes: &mut &'a [u8], items_left: &mut usize) -> Option<Self> {
        let value = outline(bytes, None, DEPTH_MAX)?;
        value.check(DEPTH_MAX, items_left).map(|()| value)
    }

    fn check(self, depth: u8, items_left: &mut usize) -> Option<()> {
        match self {
            Self::Described(..) => self.inner().check(depth.checked_sub(1)?, items_left),
            Self::List(Items { mut bytes, count, shared }) | Self::Map(Items { mut bytes, count, shared }) => {
                *items_left = items_left.checked_sub(count as usize)?;
                let depth = depth.checked_sub(1)?;
                (0..count).try_for_each(|_| outline(&mut bytes, shared, depth)?.check(depth, items_left))?;
                bytes.is_empty().then_some(())
            }
            _ => Some(()),
        }
    }

    /// Returns the value without its descriptor.
    #[must_use]
    pub fn inner(self) -> Self {
        if let Self::Described(_, mut bytes) = self {
            outline(&mut bytes, None, DEPTH_MAX).unwrap_or_default()
        } else {
            self
        }
    }

    /// Returns the items of a list or a map, which may be described.
    pub fn items(self) -> Items<'a> {
        if let Self::List(items) | Self::Map(items) = self.inner() { items } else { Items::default() }
    }

    /// Returns the descriptor and the first fields.
    pub fn composite<const N: usize>(self) -> Option<(u64, [Self; N])> {
        if let Self::Described(descriptor, _) = self { Some((descriptor, self.items().fields())) } else { None }
    }

    /// Returns a string or a symbol.
    pub fn text(self) -> Option<&'a str> {
        if let Self::String(text) | Self::Symbol(text) = self { Some(text) } else { None }
    }

    /// Returns the bytes of a binary value or of a text.
    pub fn bytes(self) -> Option<&'a [u8]> {
        if let Self::Binary(bytes) = self { Some(bytes) } else { self.text().map(str::as_bytes) }
    }

    /// Returns an integer or a timestamp that fits into the type.
    pub fn number<N: TryFrom<u64> + TryFrom<i64>>(self) -> Option<N> {
        match self {
            Self::Unsigned(number) => number.try_into().ok(),
            Self::Signed(number) | Self::Timestamp(number) => number.try_into().ok(),
            _ => None,
        }
    }

    /// Whether this is the boolean `true`.
    pub fn is_true(self) -> bool {
        matches!(self, Self::Bool(true))
    }

    /// Whether a field with one symbol or several has this one.
    pub fn has(self, symbol: &str) -> bool {
        self.items().values().chain([self]).any(|one| one.text() == Some(symbol))
    }
}

impl<'a> Items<'a> {
    /// Takes values that follow each other, and that have been checked.
    pub(crate) fn of_checked(bytes: &'a [u8]) -> Self {
        Self { bytes, count: u32::MAX, shared: None }
    }

    /// Returns each item with its encoding. The elements of an array have none of their own.
    pub fn encoded(self) -> impl Iterator<Item = (Value<'a>, &'a [u8])> + Clone {
        let mut rest = self.bytes;
        (0..self.count).map_while(move |_| {
            let before = rest;
            let value = outline(&mut rest, self.shared, DEPTH_MAX)?;
            Some((value, &before[..if self.shared.is_some() { 0 } else { before.len() - rest.len() }]))
        })
    }

    /// Returns the items.
    pub fn values(self) -> impl Iterator<Item = Value<'a>> {
        self.encoded().map(|(value, _)| value)
    }

    /// Returns the first items. Missing ones are null.
    pub fn fields<const N: usize>(self) -> [Value<'a>; N] {
        let mut values = self.values();
        std::array::from_fn(|_| values.next().unwrap_or_default())
    }

    /// Returns the keys and values of a map.
    pub fn pairs(self) -> impl Iterator<Item = (Value<'a>, Value<'a>)> {
        let mut values = self.values();
        std::iter::from_fn(move || values.next().zip(values.next()))
    }

    /// Looks up a key in a map. A missing value is null.
    pub fn get(self, key: &str) -> Value<'a> {
        self.pairs().find(|(own, _)| own.text() == Some(key)).unwrap_or_default().1
    }
}

#[test]
fn announced_sizes_and_nesting_are_checked_first() {
    let nested = |depth: u8| Vec::from_iter((0..depth).rev().flat_map(|level| [0xc0, 3 * level + 2, 1]).chain([0x40]));
    assert!(Value::read(&mut &nested(32)[..]).is_some());
    assert_eq!(Value::read(&mut &[0x61, 0xff, 0xfe][..]), Some(Value::Signed(-2)));
    for bytes in [
        nested(33),
        vec![0; 100_000],
        [0, 0x44].repeat(50_000),
        vec![0xb0, 0x10, 0, 0, 0, 1],
        vec![0xf0, 0, 0, 0, 5, 0xff, 0xff, 0xff, 0xff, 0x40],
        vec![0xc1, 2, 1, 0x40],
        vec![0xa1, 1, 0xff],
    ] {
        assert_eq!(Value::read(&mut &bytes[..]), None);
    }
}
