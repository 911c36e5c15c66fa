//! Streaming decompression with a limit. Sizes declared in the data are never trusted, and a caller that discards the
//! output needs only the codec's window of memory.

use std::io::{self, BufRead, Read};

use bytes::{Buf, Bytes};

use crate::compression::{Compression, CompressionError};

/// The limit on the decompressed size of one batch: 64 MiB.
pub const INFLATED_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The largest zstd window, as a power of two. Level 22 and Kafka's reader use 128 MiB. Its pages are touched only as
/// output is produced.
const ZSTD_WINDOW_LOG_MAX: u32 = 27;
/// The tables and block buffers of a zstd decoder.
const ZSTD_STATE_BYTES: usize = 384 * 1024;
/// The start of snappy-java's header, which continues with the version and the lowest compatible version.
pub(crate) const XERIAL_MAGIC: &[u8; 8] = b"\x82SNAPPY\0";
pub(crate) const XERIAL_VERSIONS: [u8; 8] = [0, 0, 0, 1, 0, 0, 0, 1];

/// A streaming decompressor.
pub struct Inflater<'a> {
    codec: Compression,
    source: Source<'a>,
    cap: usize,
    left: usize,
    /// The most output that the codec keeps, according to the header of the first frame.
    window_bytes: usize,
}

enum Source<'a> {
    Plain(Input<'a>),
    Gzip(Box<flate2::bufread::MultiGzDecoder<Input<'a>>>),
    Snappy(SnappyBlocks<'a>),
    Lz4(Box<lz4_flex::frame::FrameDecoder<Input<'a>>>),
    Zstd(Box<zstd::stream::read::Decoder<'static, Input<'a>>>),
}

/// The compressed bytes that are not read yet.
enum Input<'a> {
    Borrowed(&'a [u8]),
    Owned(Bytes),
}

impl Input<'_> {
    fn rest(&self) -> &[u8] {
        match self {
            Self::Borrowed(rest) => rest,
            Self::Owned(rest) => rest,
        }
    }
}

impl Read for Input<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let read = self.rest().read(buf)?;
        self.consume(read);
        Ok(read)
    }
}

impl BufRead for Input<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        Ok(self.rest())
    }

    fn consume(&mut self, amount: usize) {
        match self {
            Self::Borrowed(rest) => rest.advance(amount),
            Self::Owned(rest) => rest.advance(amount),
        }
    }
}

impl std::fmt::Debug for Inflater<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Inflater").field("codec", &self.codec).field("left", &self.left).finish_non_exhaustive()
    }
}

impl<'a> Inflater<'a> {
    /// Creates a decompressor for at most `cap` bytes of output.
    ///
    /// # Errors
    /// The data does not start with a valid header of the codec.
    pub fn new(codec: Compression, bytes: &'a [u8], cap: usize) -> Result<Self, CompressionError> {
        Self::over(codec, Input::Borrowed(bytes), cap)
    }

    /// Like [`Self::new`], for a decompressor that outlives its caller.
    pub(crate) fn owning(codec: Compression, bytes: Bytes, cap: usize) -> Result<Self, CompressionError> {
        Self::over(codec, Input::Owned(bytes), cap)
    }

    fn over(codec: Compression, bytes: Input<'a>, cap: usize) -> Result<Self, CompressionError> {
        let window_bytes = window_bytes(codec, bytes.rest());
        let source = match codec {
            Compression::None => Source::Plain(bytes),
            Compression::Gzip => Source::Gzip(Box::new(flate2::bufread::MultiGzDecoder::new(bytes))),
            Compression::Snappy => Source::Snappy(SnappyBlocks::new(bytes)?),
            Compression::Lz4 => Source::Lz4(Box::new(lz4_flex::frame::FrameDecoder::new(bytes))),
            Compression::Zstd => {
                let damaged = |cause: io::Error| damaged(codec, &cause);
                let mut decoder = zstd::stream::read::Decoder::with_buffer(bytes).map_err(damaged)?;
                decoder.window_log_max(ZSTD_WINDOW_LOG_MAX).map_err(damaged)?;
                Source::Zstd(Box::new(decoder))
            }
        };
        Ok(Self { codec, source, cap, left: cap, window_bytes })
    }

    /// Estimates the memory that the codec uses at present.
    pub(crate) fn memory_bytes(&self) -> usize {
        match &self.source {
            Source::Snappy(blocks) => blocks.block.capacity(),
            Source::Zstd(_) => ZSTD_STATE_BYTES + self.window_bytes.min(self.cap - self.left),
            _ => self.window_bytes,
        }
    }

    /// Reads into `buf` and returns the number of bytes, or 0 at the end.
    ///
    /// # Errors
    /// The data is corrupt, or the output exceeds the limit.
    pub fn read(&mut self, buf: &mut [u8]) -> Result<usize, CompressionError> {
        // Reading one byte beyond the limit detects that it is exceeded.
        let len_max = buf.len().min(self.left.saturating_add(1));
        let codec = self.codec;
        let buf = &mut buf[..len_max];
        let read = match &mut self.source {
            Source::Plain(rest) => rest.read(buf),
            Source::Gzip(decoder) => decoder.read(buf),
            Source::Snappy(blocks) => return blocks.read(buf, self.cap).and_then(|read| self.take(read)),
            Source::Lz4(decoder) => read_frames(decoder, buf),
            Source::Zstd(decoder) => decoder.read(buf),
        };
        let read = read.map_err(|cause| damaged(codec, &cause))?;
        self.take(read)
    }

    fn take(&mut self, read: usize) -> Result<usize, CompressionError> {
        self.left = self.left.checked_sub(read).ok_or(CompressionError::TooLarge { cap: self.cap })?;
        Ok(read)
    }
}

/// Reads the size of the codec's buffers from the header of a frame.
fn window_bytes(codec: Compression, frame: &[u8]) -> usize {
    const SINGLE_SEGMENT: u8 = 0x20;
    let (flags, size) = (frame.get(4).copied().unwrap_or(0), frame.get(5).copied().unwrap_or(0));
    match codec {
        Compression::None | Compression::Snappy => 0,
        Compression::Gzip => 48 * 1024,
        // The decoder has room for one compressed block and up to two others.
        Compression::Lz4 => 3 << (8 + 2 * ((size >> 4) & 7)),
        Compression::Zstd if flags & SINGLE_SEGMENT != 0 => 1 << ZSTD_WINDOW_LOG_MAX,
        Compression::Zstd => (8 + usize::from(size & 7)) << (7 + u32::from(size >> 3).min(ZSTD_WINDOW_LOG_MAX - 10)),
    }
}

pub(crate) fn damaged(codec: Compression, cause: &dyn std::fmt::Display) -> CompressionError {
    CompressionError::Damaged { codec: codec.name(), cause: cause.to_string() }
}

/// The decoder stops at the end of a frame, and at an empty block; more may follow.
fn read_frames(decoder: &mut lz4_flex::frame::FrameDecoder<Input<'_>>, buf: &mut [u8]) -> io::Result<usize> {
    loop {
        let before = decoder.get_ref().rest().len();
        let read = decoder.read(buf)?;
        if read > 0 || buf.is_empty() || [0, before].contains(&decoder.get_ref().rest().len()) {
            return Ok(read);
        }
    }
}

/// Xerial's blocks one by one, or one raw block. Holds one inflated block.
struct SnappyBlocks<'a> {
    input: Input<'a>,
    framed: bool,
    block: Vec<u8>,
    taken: usize,
}

impl<'a> SnappyBlocks<'a> {
    fn new(mut input: Input<'a>) -> Result<Self, CompressionError> {
        let framed = input.rest().starts_with(XERIAL_MAGIC);
        let header_len = if framed { XERIAL_MAGIC.len() + XERIAL_VERSIONS.len() } else { 0 };
        if input.rest().len() < header_len {
            return Err(snappy_damage("the frame header is truncated"));
        }
        input.consume(header_len);
        Ok(Self { input, framed, block: Vec::new(), taken: 0 })
    }

    fn read(&mut self, buf: &mut [u8], cap: usize) -> Result<usize, CompressionError> {
        while self.taken == self.block.len() && !self.input.rest().is_empty() {
            let len = self.next_block_len()?;
            self.inflate(len, cap)?;
            self.input.consume(len);
        }
        let ready = self.block.get(self.taken..).unwrap_or_default();
        let len = ready.len().min(buf.len());
        buf[..len].copy_from_slice(&ready[..len]);
        self.taken += len;
        Ok(len)
    }

    fn next_block_len(&mut self) -> Result<usize, CompressionError> {
        if !self.framed {
            return Ok(self.input.rest().len());
        }
        let length =
            *self.input.rest().first_chunk::<4>().ok_or_else(|| snappy_damage("a block length is truncated"))?;
        self.input.consume(length.len());
        Ok(u32::from_be_bytes(length) as usize)
    }

    /// A block declares its size. Snappy encodes at most 64 bytes in 3, so a larger declared size is invalid.
    fn inflate(&mut self, len: usize, cap: usize) -> Result<(), CompressionError> {
        let block = self.input.rest().get(..len).ok_or_else(|| snappy_damage("a block is truncated"))?;
        let claim = snap::raw::decompress_len(block).map_err(|cause| snappy_damage(&cause.to_string()))?;
        if claim > cap {
            return Err(CompressionError::TooLarge { cap });
        }
        if claim > block.len().saturating_mul(32) {
            return Err(snappy_damage("a snappy block declares an impossible size"));
        }
        self.taken = 0;
        self.block.resize(claim, 0);
        let written = snap::raw::Decoder::new().decompress(block, &mut self.block);
        self.block.truncate(written.map_err(|cause| snappy_damage(&cause.to_string()))?);
        Ok(())
    }
}

fn snappy_damage(cause: &str) -> CompressionError {
    damaged(Compression::Snappy, &cause)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn all(codec: Compression, bytes: &[u8]) -> Result<Vec<u8>, CompressionError> {
        codec.decompress(bytes, 1 << 20)
    }

    #[test]
    fn chunked_output_is_complete_and_the_limit_is_exact() {
        let text: Vec<u8> = (0..100_000_u32).map(|n| (n / 7) as u8).collect();
        for codec in Compression::ALL {
            let small = codec.compress(&text, None).unwrap();
            let mut inflater = Inflater::new(codec, &small, text.len()).unwrap();
            let (mut out, mut piece) = (Vec::new(), [0; 777]);
            loop {
                match inflater.read(&mut piece).unwrap() {
                    0 => break,
                    read => out.extend_from_slice(&piece[..read]),
                }
            }
            assert_eq!(out, text, "{}", codec.name());
            assert_eq!(inflater.read(&mut piece).unwrap(), 0);
            let one_less = codec.decompress(&small, text.len() - 1);
            assert!(matches!(one_less, Err(CompressionError::TooLarge { .. })), "{}", codec.name());
        }
    }

    #[test]
    fn several_members_and_frames_are_one_stream() {
        for codec in [Compression::Gzip, Compression::Lz4, Compression::Zstd] {
            let parts = [&b"one "[..], b"", b"two"].map(|part| codec.compress(part, None).unwrap());
            assert_eq!(all(codec, &parts.concat()).unwrap(), b"one two", "{}", codec.name());
        }
    }

    #[test]
    fn lz4_frames_of_every_kind_are_read() {
        use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
        let text: Vec<u8> = (0..300_000_u32).map(|n| (n / 50) as u8).collect();
        for mode in [BlockMode::Independent, BlockMode::Linked] {
            for size in [BlockSize::Max64KB, BlockSize::Max256KB, BlockSize::Max1MB, BlockSize::Max4MB] {
                for (checked, declared_size) in [(false, None), (true, Some(text.len() as u64))] {
                    let info = FrameInfo::new()
                        .block_mode(mode)
                        .block_size(size)
                        .block_checksums(checked)
                        .content_checksum(checked)
                        .content_size(declared_size);
                    let mut writer = FrameEncoder::with_frame_info(info, Vec::new());
                    writer.write_all(&text).unwrap();
                    let mut bytes = writer.finish().unwrap();
                    assert_eq!(all(Compression::Lz4, &bytes).unwrap(), text);
                    if checked {
                        let middle = bytes.len() / 2;
                        bytes[middle] ^= 1;
                        assert!(all(Compression::Lz4, &bytes).is_err(), "a checksum was not verified");
                    }
                }
            }
        }
        let legacy = [&[0x02, 0x21, 0x4c, 0x18, 6, 0, 0, 0, 0x50][..], b"hello"].concat();
        assert_eq!(all(Compression::Lz4, &legacy).unwrap(), b"hello");
    }

    #[test]
    fn zstd_frames_are_read_with_and_without_a_size_and_at_every_level() {
        let text = b"some text that comes again and again ".repeat(3000);
        for level in [-7, 1, 3, 19, 20, 22] {
            for declared_size in [Some(text.len() as u64), None] {
                let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), level).unwrap();
                encoder.set_pledged_src_size(declared_size).unwrap();
                encoder.write_all(&text).unwrap();
                let bytes = encoder.finish().unwrap();
                assert_eq!(all(Compression::Zstd, &bytes).unwrap(), text, "level {level}");
            }
        }
        // A frame that asks for a window of 1 TiB.
        let greedy = [0x28, 0xb5, 0x2f, 0xfd, 0x00, 0xf0, 1, 0, 0];
        assert!(all(Compression::Zstd, &greedy).is_err());
    }

    #[test]
    fn empty_input_is_an_empty_stream_where_the_codec_allows_it() {
        for codec in Compression::ALL {
            let empty = codec.compress(&[], None).unwrap();
            assert_eq!(all(codec, &empty).unwrap(), b"", "{}", codec.name());
        }
    }

    #[test]
    fn snappy_blocks_are_bounded_by_what_they_hold() {
        let raw = snap::raw::Encoder::new().compress_vec(b"hello hello hello").unwrap();
        assert_eq!(all(Compression::Snappy, &raw).unwrap(), b"hello hello hello");
        let lie = [0xff, 0xff, 0xff, 0xff, 0x0f, 0];
        assert!(Compression::Snappy.decompress(&lie, usize::MAX).is_err());
        let framed = |length: u32, block: &[u8]| {
            [XERIAL_MAGIC.as_slice(), &XERIAL_VERSIONS, &length.to_be_bytes(), block].concat()
        };
        assert_eq!(all(Compression::Snappy, &framed(raw.len() as u32, &raw)).unwrap(), b"hello hello hello");
        assert!(all(Compression::Snappy, &framed(u32::MAX, &raw)).is_err());
        assert!(all(Compression::Snappy, &framed(raw.len() as u32 + 1, &raw)).is_err());
        assert!(all(Compression::Snappy, &XERIAL_MAGIC[..]).is_err());
        assert!(all(Compression::Snappy, &framed(0, b"")[..18]).is_err());
    }
}
