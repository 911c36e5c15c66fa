//! The texts from which a query is parsed. Commands, HTTP requests and stored routes all name them in this way.

use std::collections::BTreeMap;

use jiff::tz::TimeZone;

use crate::{QueryError, time};

/// The texts of a query by their names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Clauses(BTreeMap<&'static str, String>);

impl Clauses {
    /// The names, as the options of commands spell them. There are also `time-zone` and `late`.
    pub const NAMES: [&'static str; 9] =
        ["where", "select", "window", "group-by", "time", "grace", "payload", "proto", "proto-message"];

    /// Returns all names.
    #[doc(hidden)]
    pub fn names() -> impl Iterator<Item = &'static str> {
        Self::NAMES.into_iter().chain(["time-zone", "late"])
    }

    /// Asks for the text of each name.
    pub fn from_fn<T: Into<String>>(mut text: impl FnMut(&str) -> Option<T>) -> Self {
        Self(Self::names().filter_map(|name| Some((name, text(name)?.into()))).collect())
    }

    /// Takes the texts of `where` and `select`.
    pub fn of(condition: Option<&str>, columns: Option<&str>) -> Self {
        Self::from_fn(|name| condition.filter(|_| name == "where").or(columns.filter(|_| name == "select")))
    }

    /// Sets a text.
    ///
    /// # Errors
    /// The name is unknown.
    pub fn set(&mut self, name: &str, text: &str) -> Result<(), String> {
        let known = Self::names().find(|known| *known == name);
        let known = known.ok_or_else(|| format!("this release does not know the option {name:.60}"))?;
        self.0.insert(known, text.to_owned());
        Ok(())
    }

    /// Returns a text.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Returns the zone of local days, and of the dates that name none.
    ///
    /// # Errors
    /// The zone is unknown.
    #[doc(hidden)]
    pub fn zone(&self) -> Result<Option<TimeZone>, QueryError> {
        let unknown = || self.mistake("time-zone", "write a zone such as Europe/Berlin, or an offset such as +01:00");
        self.get("time-zone").map(|name| time::zone(name.trim()).ok_or_else(unknown)).transpose()
    }

    /// Whether `time` names the timestamp, which then counts even if the topic names another time.
    pub(crate) fn prefers_timestamp(&self) -> bool {
        self.get("time").is_some_and(|text| text.trim().eq_ignore_ascii_case("timestamp"))
    }

    /// Returns the names and the texts.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.0.iter().map(|(name, text)| (*name, text.as_str()))
    }

    /// Returns a mistake that concerns a whole clause.
    pub(crate) fn mistake(&self, name: &'static str, message: impl Into<String>) -> QueryError {
        QueryError::whole(name, self.get(name).unwrap_or_default(), message.into())
    }
}
