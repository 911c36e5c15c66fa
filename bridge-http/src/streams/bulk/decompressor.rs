//! Decompresses a body piece by piece as it arrives. `body` handles bodies that are read completely first.

use std::io::Write;

use bytes::{Buf, Bytes};
use flate2::write::MultiGzDecoder;
use tidemark_record::Compression;
use zstd::zstd_safe::{DCtx, DParameter, InBuffer, OutBuffer, get_error_name};

use crate::http::error::{Kind, Problem};

const PIECE_BYTES: usize = 32 * 1024;
/// RFC 9659 limits the window of zstd in HTTP to 8 MiB.
const ZSTD_WINDOW_LOG_MAX: u32 = 23;
/// The window and the buffers of the gzip decoder.
const GZIP_BYTES: usize = 128 * 1024;
/// A body may decompress to [`RATIO_MAX`] times its size plus this many bytes.
const FREE_OUTPUT_BYTES: u64 = 16 * 1024 * 1024;
const RATIO_MAX: u64 = 1000;

pub(super) struct Decompressor {
    codec: Codec,
    input: Bytes,
    /// How many more bytes the input so far may produce.
    allowance: u64,
}

enum Codec {
    None,
    Gzip(Box<MultiGzDecoder<Vec<u8>>>),
    Zstd { context: DCtx<'static>, in_frame: bool },
}

impl Decompressor {
    pub(super) fn new(compression: Compression) -> Result<Self, Problem> {
        let codec = match compression {
            Compression::Gzip => Codec::Gzip(Box::new(MultiGzDecoder::new(Vec::new()))),
            Compression::Zstd => {
                let mut context = DCtx::create();
                context.set_parameter(DParameter::WindowLogMax(ZSTD_WINDOW_LOG_MAX)).map_err(invalid_zstd)?;
                Codec::Zstd { context, in_frame: false }
            }
            _ => Codec::None,
        };
        Ok(Self { codec, input: Bytes::new(), allowance: FREE_OUTPUT_BYTES })
    }

    /// Supplies more input after [`Self::next`] has returned `None`.
    pub(super) fn push(&mut self, input: Bytes) {
        self.allowance = self.allowance.saturating_add(input.len() as u64 * RATIO_MAX);
        self.input = input;
    }

    /// Returns the next piece of output, which may be empty, or `None` if more input is needed.
    pub(super) fn next(&mut self) -> Result<Option<Bytes>, Problem> {
        let (consumed, output): (_, Bytes) = match &mut self.codec {
            Codec::None => (0, std::mem::take(&mut self.input)),
            Codec::Gzip(_) if self.input.is_empty() => return Ok(None),
            Codec::Gzip(decoder) => {
                let consumed = decoder.write(&self.input).map_err(|error| invalid("gzip", error))?;
                decoder.flush().map_err(|error| invalid("gzip", error))?;
                (consumed, std::mem::take(decoder.get_mut()).into())
            }
            Codec::Zstd { in_frame: false, .. } if self.input.is_empty() => return Ok(None),
            Codec::Zstd { context, in_frame } => {
                let (mut input, mut output) = (InBuffer::around(&self.input), Vec::with_capacity(PIECE_BYTES));
                let hint = context.decompress_stream(&mut OutBuffer::around(&mut output), &mut input);
                *in_frame = hint.map_err(invalid_zstd)? != 0;
                (input.pos(), output.into())
            }
        };
        self.input.advance(consumed);
        self.allowance = self.allowance.checked_sub(output.len() as u64).ok_or_else(|| {
            let detail = format!("the body decompresses to more than {RATIO_MAX} times its size; send it uncompressed");
            Problem::new(Kind::TooLarge, detail)
        })?;
        match (consumed, output.len(), self.input.len()) {
            (0, 0, 0) => Ok(None),
            (0, 0, _) => Err(invalid("compressed data", "other bytes follow its end")),
            _ => Ok(Some(output)),
        }
    }

    /// Checks that the compressed data is complete.
    pub(super) fn finish(&mut self) -> Result<(), Problem> {
        match &mut self.codec {
            Codec::Gzip(decoder) => decoder.try_finish().map_err(|error| invalid("gzip", error)),
            Codec::Zstd { in_frame: true, .. } => Err(invalid("zstd", "it ends inside a frame")),
            _ => Ok(()),
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        match &self.codec {
            Codec::None => 0,
            Codec::Gzip(_) => GZIP_BYTES,
            Codec::Zstd { context, .. } => context.sizeof(),
        }
    }
}

fn invalid_zstd(code: usize) -> Problem {
    invalid("zstd with a window of at most 8 MiB", get_error_name(code))
}

fn invalid(expected: &str, cause: impl std::fmt::Display) -> Problem {
    Problem::new(Kind::InvalidBody, format!("the body is not valid {expected}: {cause}"))
}
