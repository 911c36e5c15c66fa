//! The frames of the multiplexer: `kind u8 | stream u32 | value u32`, and for data as many bytes as the value says.

pub(super) const HEADER_BYTES: usize = 9;
pub(super) const DATA_BYTES_MAX: usize = 16 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Frame<'a> {
    Open(u32),
    Data(u32, &'a [u8]),
    /// The sender has written its last byte.
    End(u32),
    /// The sender neither reads nor writes the stream any more.
    Reset(u32),
    /// The receiver may send this many more bytes on the stream.
    Credit(u32, u32),
    /// This many more bytes of data frames had arrived at this time of the sender's clock. With none, it is a heartbeat.
    Arrived {
        at_ms: u32,
        bytes: u32,
    },
}

impl<'a> Frame<'a> {
    pub fn write(self, out: &mut Vec<u8>) {
        let (kind, stream, value, data): (u8, _, _, &[u8]) = match self {
            Self::Open(id) => (1, id, 0, &[]),
            Self::Data(id, data) => (2, id, data.len() as u32, data),
            Self::End(id) => (3, id, 0, &[]),
            Self::Reset(id) => (4, id, 0, &[]),
            Self::Credit(id, bytes) => (5, id, bytes, &[]),
            Self::Arrived { at_ms, bytes } => (6, at_ms, bytes, &[]),
        };
        for part in [&[kind][..], &stream.to_be_bytes(), &value.to_be_bytes(), data] {
            out.extend_from_slice(part);
        }
    }

    /// Takes the first frame from `bytes`, if it is complete.
    pub fn take(bytes: &mut &'a [u8]) -> Result<Option<Self>, &'static str> {
        let Some((&[kind, a, b, c, d, e, f, g, h], mut rest)) = bytes.split_first_chunk() else { return Ok(None) };
        let (id, value) = (u32::from_be_bytes([a, b, c, d]), u32::from_be_bytes([e, f, g, h]));
        let frame = match kind {
            1 => Self::Open(id),
            2 if value as usize <= DATA_BYTES_MAX => match rest.split_off(..value as usize) {
                Some(data) => Self::Data(id, data),
                None => return Ok(None),
            },
            3 => Self::End(id),
            4 => Self::Reset(id),
            5 => Self::Credit(id, value),
            6 => Self::Arrived { at_ms: id, bytes: value },
            _ => return Err("the other side sent an invalid frame"),
        };
        *bytes = rest;
        Ok(Some(frame))
    }
}
