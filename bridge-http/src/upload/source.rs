//! What an upload needs from the format of its route.

use axum::response::Response;

use super::{Results, UploadBody};
use crate::http::error::Problem;

/// Reads the records of one request, writes them, and formats their results.
pub(crate) trait Source: Send + 'static {
    /// Records that are written together.
    type Chunk: Send;
    /// A failure that ends the upload.
    type Error: From<Problem> + Send;
    /// The media type of the result lines.
    const MEDIA_TYPE: &'static str;

    /// Waits for the next records, or returns `None` at the end of the body. The future can be dropped without losing
    /// any. All complete records are returned before an error.
    fn read(&mut self) -> impl Future<Output = Result<Option<Self::Chunk>, Self::Error>> + Send;

    /// Writes records and adds their results.
    fn write(
        &mut self,
        chunk: Self::Chunk,
        results: &mut Results,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    fn body(&mut self) -> &mut UploadBody;

    /// Whether a part of a record has arrived and the rest has not.
    fn is_inside_record(&self) -> bool;

    /// Adds the last line of a complete upload, if the format has one.
    fn complete(&mut self, _: &mut Results) {}

    /// Adds the last line of an upload that has failed, and returns the route's ordinary response for the error.
    fn abort(&mut self, error: Self::Error, results: &mut Results) -> Response;
}
