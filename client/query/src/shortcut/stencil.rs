//! Tells at a glance that an object differs from a model only in digits and letters, so that its values have the same places.

/// The values that each byte may have.
#[derive(Debug)]
pub(super) struct Stencil {
    lowest: Vec<u8>,
    spans: Vec<u8>,
}

impl Stencil {
    /// Allows only the model. [`Self::open`] then allows more.
    pub fn of(model: &[u8]) -> Self {
        Self { lowest: model.to_vec(), spans: vec![0; model.len()] }
    }

    /// Lets a value of the model vary as far as it stays valid JSON.
    pub fn open(&mut self, start: usize, value: &[u8]) {
        let is_text = value.starts_with(b"\"") && !value.contains(&b'\\');
        let first_digit = usize::from(value.starts_with(b"-"));
        let is_number = value.get(first_digit).is_some_and(u8::is_ascii_digit);
        for (place, byte) in value.iter().enumerate() {
            let [low, high] = match byte {
                // JSON allows no leading zero.
                b'1'..=b'9'
                    if is_number && place == first_digit && value.get(place + 1).is_some_and(u8::is_ascii_digit) =>
                {
                    *b"19"
                }
                b'0'..=b'9' if is_number || is_text => *b"09",
                b'a'..=b'z' if is_text => *b"az",
                b'A'..=b'Z' if is_text => *b"AZ",
                _ => continue,
            };
            self.lowest[start + place] = low;
            self.spans[start + place] = high - low;
        }
    }

    /// An object of less than 16 bytes never fits.
    #[inline]
    pub fn fits(&self, object: &[u8]) -> bool {
        // The compiler makes a few vector instructions of each piece.
        let mut excess = [0; 16];
        let mut add = |[bytes, lowest, spans]: [&[u8; 16]; 3]| {
            for place in 0..16 {
                excess[place] |= bytes[place].wrapping_sub(lowest[place]).saturating_sub(spans[place]);
            }
        };
        let all = [object, &self.lowest, &self.spans];
        let [Some(last), Some(lowest), Some(spans)] = all.map(<[u8]>::last_chunk) else { return false };
        if object.len() != self.lowest.len() {
            return false;
        }
        add([last, lowest, spans]);
        let [pieces, lowest, spans] = all.map(|bytes| bytes.as_chunks().0);
        pieces.iter().zip(lowest).zip(spans).for_each(|((piece, lowest), spans)| add([piece, lowest, spans]));
        u128::from_ne_bytes(excess) == 0
    }
}
