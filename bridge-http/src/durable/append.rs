//! POST appends to a stream, closes it, or does both at once.

use axum::{
    extract::{Path, Request, State},
    http::{HeaderMap, HeaderName, StatusCode},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use uuid::Uuid;

use super::{
    content,
    protocol::{self, conflict, invalid_header, position_headers},
    state::{ProducerPosition, Status},
    stream::Stream,
};
use crate::{
    bridge::{Bridge, metrics::add},
    http::{
        error::{Kind, Problem},
        headers::PRODUCER_EPOCH,
    },
};

pub(super) async fn append(
    State(bridge): State<Bridge>,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    let topic = protocol::topic_of(&name)?;
    let (head, body) = request.into_parts();
    let headers = &head.headers;
    let body = bridge.bodies().take(headers, body).await?;
    let producer = producer_of(headers)?;
    let (writer_sequence, closed) = (protocol::text(headers, "Stream-Seq")?, protocol::asks_to_close(headers));
    let mut stream = Stream::open(&bridge, &topic).await?;
    loop {
        let status = stream.live_status()?;
        if status.closed {
            let is_repeat =
                if producer.is_some() { producer == status.producer } else { closed && body.bytes.is_empty() };
            return Ok(if is_repeat {
                acknowledge(StatusCode::NO_CONTENT, (stream.id, &status), producer.as_ref())
            } else {
                (position_headers(stream.id, status.tail(), true), conflict("the stream is closed")).into_response()
            });
        }
        let messages =
            if closed && body.bytes.is_empty() { Vec::new() } else { messages(&status, headers, &body.bytes)? };
        if let Some(producer) = &producer {
            let known = stream.state.tables.producers.iter().find(|known| known.id == producer.id);
            if is_duplicate(producer, known)? {
                return Ok(acknowledge(StatusCode::NO_CONTENT, (stream.id, &status), known));
            }
        }
        if let (Some(sent), Some(last)) = (writer_sequence, status.writer_sequence.as_deref())
            && sent <= last
        {
            return Err(conflict(format!("Stream-Seq must sort after {last:?}")));
        }
        let writer_sequence = writer_sequence.map(str::to_owned).or(status.writer_sequence);
        let status = Status { used_ms: bridge.now_ms(), closed, writer_sequence, producer: producer.clone(), ..status };
        if let Some(status) = stream.write(&messages, status, None).await? {
            add(&bridge.counters.records_written, messages.len() as u64);
            add(&bridge.counters.bytes_written, body.bytes.len() as u64);
            let code = if producer.is_some() && !messages.is_empty() { StatusCode::OK } else { StatusCode::NO_CONTENT };
            return Ok(acknowledge(code, (stream.id, &status), producer.as_ref()));
        }
    }
}

fn messages(status: &Status, headers: &HeaderMap, body: &Bytes) -> Result<Vec<Bytes>, Problem> {
    let empty = || Problem::new(Kind::InvalidBody, "the body has no message; send one, or Stream-Closed: true");
    if body.is_empty() {
        return Err(empty());
    }
    let expected = &status.settings.content_type;
    let content_type = protocol::text(headers, "Content-Type")?
        .ok_or_else(|| invalid_header(format!("the request needs the header Content-Type: {expected}")))?;
    content::require_same_type(expected, content_type)?;
    Some(content::split(content_type, body)?).filter(|messages| !messages.is_empty()).ok_or_else(empty)
}

fn producer_of(headers: &HeaderMap) -> Result<Option<ProducerPosition>, Problem> {
    let number = |name| protocol::number(headers, name);
    match (protocol::text(headers, "Producer-Id")?, number("Producer-Epoch")?, number("Producer-Seq")?) {
        (None, None, None) => Ok(None),
        (Some(id), Some(epoch), Some(sequence)) => Ok(Some(ProducerPosition { id: id.to_owned(), epoch, sequence })),
        _ => Err(invalid_header("Producer-Id, Producer-Epoch and Producer-Seq must be sent together")),
    }
}

/// Compares a request with the last one of its producer. A stale epoch and a gap in the sequence are errors.
fn is_duplicate(sent: &ProducerPosition, known: Option<&ProducerPosition>) -> Result<bool, Problem> {
    let expected = match known {
        Some(known) if sent.epoch < known.epoch => {
            let detail = format!("a producer with the same id and epoch {} has fenced this one", known.epoch);
            return Err(Problem::new(Kind::Forbidden, detail).header(PRODUCER_EPOCH, known.epoch.into()));
        }
        Some(known) if sent.epoch == known.epoch => known.sequence.saturating_add(1),
        Some(_) if sent.sequence != 0 => return Err(invalid_header("a new epoch must begin with Producer-Seq: 0")),
        _ => 0,
    };
    if sent.sequence > expected {
        return Err(conflict(format!("the next Producer-Seq is {expected}; send the missing requests first"))
            .header(HeaderName::from_static("producer-expected-seq"), expected.into())
            .header(HeaderName::from_static("producer-received-seq"), sent.sequence.into()));
    }
    Ok(sent.sequence < expected)
}

fn acknowledge(code: StatusCode, (id, status): (Uuid, &Status), producer: Option<&ProducerPosition>) -> Response {
    let mut headers = position_headers(id, status.tail(), status.closed);
    if let Some(producer) = producer {
        headers.insert(PRODUCER_EPOCH, producer.epoch.into());
        headers.insert("producer-seq", producer.sequence.into());
    }
    (code, headers).into_response()
}
