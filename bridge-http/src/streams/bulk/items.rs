//! The items of an upload: parts of its body as `splitter` finds them, or the rows of CSV as JSON objects.

use axum::http::{header::CONTENT_TYPE, request::Parts};
use bytes::Bytes;
use tidemark_table::{CsvError, CsvInput, CsvOptions};

use crate::{
    bridge::route::Route,
    http::{
        error::{Kind, Problem},
        media_type,
        query::{Query, invalid},
        schema::string,
    },
    records::splitter::Splitter,
};

/// An item, with the key and the timestamp that its row has.
pub(super) type Item = (Bytes, Option<String>, Option<i64>);

/// The number of an item, and the item or the reason why it is skipped.
type Numbered = (u64, Result<Item, Problem>);

pub(super) enum Items {
    Split(Splitter),
    /// The rows, and whether the body has ended.
    Csv(Box<CsvInput>, bool),
}

pub(super) fn is_csv(head: &Parts) -> bool {
    let essence = media_type::essence(&head.headers);
    matches!(essence.as_deref(), Some("text/csv" | "application/csv" | "text/tab-separated-values"))
}

pub(super) fn describe_csv(route: Route) -> Route {
    let describe = |route: Route, (name, meaning)| route.query(name, string(), &format!("For CSV. {meaning}."));
    CsvOptions::all().into_iter().fold(route.body("text/csv", string()), describe)
}

impl Items {
    /// Takes the options of CSV from the query, and the character set also from `Content-Type`.
    pub(super) fn csv(head: &Parts, row_bytes_max: usize) -> Result<Self, Problem> {
        let (names, mut options) = (
            Vec::from_iter(CsvOptions::all().into_iter().map(|(name, _)| name)),
            CsvOptions::new(|name| format!("the parameter {name}")),
        );
        let (query, charset) = (Query::parse_known(head.uri.query(), &names)?, media_type::charset(&head.headers));
        let media_type = head.headers.get(CONTENT_TYPE).and_then(|value| media_type::parse(value.to_str().ok()?));
        let has_no_header =
            media_type.is_some_and(|it| it.get_param("header").is_some_and(|header| header == "absent"));
        if has_no_header && query.text("columns").is_none() {
            return Err(invalid("a file with header=absent needs the parameter columns".to_owned()));
        }
        let given = names.into_iter().filter_map(|name| Some((name, query.text(name)?)));
        for (name, value) in charset.map(|charset| ("charset", charset)).into_iter().chain(given) {
            options.set(name, value).map_err(|CsvError(cause)| invalid(cause))?;
        }
        Ok(Self::Csv(Box::new(CsvInput::new(options, row_bytes_max)), false))
    }

    /// Returns the next item, or `None` if the buffer holds no complete one.
    pub(super) fn next(&mut self) -> Result<Option<Numbered>, Problem> {
        let invalid_body = |cause| Problem::new(Kind::InvalidBody, cause);
        Ok(match self {
            Self::Split(splitter) => {
                splitter.next()?.map(|item| (splitter.line, item.map(|bytes| (bytes, None, None))))
            }
            Self::Csv(input, _) => {
                input.next_row().map_err(|CsvError(cause)| invalid_body(cause))?.map(|(line, row)| {
                    (line, row.map(|row| (row.value.into(), row.key, row.timestamp_ms)).map_err(invalid_body))
                })
            }
        })
    }

    pub(super) fn push(&mut self, bytes: &[u8]) {
        match self {
            Self::Split(splitter) => splitter.push(bytes),
            Self::Csv(input, _) => input.push(bytes),
        }
    }

    /// Says that the body has ended properly.
    pub(super) fn finish(&mut self) {
        match self {
            Self::Split(splitter) => splitter.complete = true,
            Self::Csv(input, is_complete) => {
                input.finish();
                *is_complete = true;
            }
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        matches!(self, Self::Split(Splitter { complete: true, .. }) | Self::Csv(_, true))
    }

    pub(super) fn buffered_bytes(&self) -> usize {
        match self {
            Self::Split(splitter) => splitter.buffered_bytes(),
            Self::Csv(input, _) => input.buffered_bytes(),
        }
    }

    /// Returns sentences about lines that were skipped, and about cells that stayed text.
    pub(super) fn notes(&self) -> Vec<String> {
        if let Self::Csv(input, _) = self { input.notes() } else { Vec::new() }
    }
}
