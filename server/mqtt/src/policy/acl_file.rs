//! Mosquitto's `acl_file`.

use std::{collections::BTreeMap, path::Path};

use super::lines;
use crate::{
    name,
    permission::{FilterAcl, Names, Wish},
};

#[derive(Default)]
pub(crate) struct AclFile {
    /// The `topic` lines of each user. Those of clients without a name come before the first `user`.
    topics: BTreeMap<String, Vec<FilterAcl>>,
    patterns: Vec<FilterAcl>,
}

fn parse_acl(text: &str) -> Result<FilterAcl, &'static str> {
    let (access, filter) =
        text.split_once([' ', '\t']).map_or(("readwrite", text), |(access, rest)| (access, rest.trim()));
    let (allows, reads, writes) = match &*access.to_ascii_lowercase() {
        "read" => (true, true, false),
        "write" => (true, false, true),
        "readwrite" => (true, true, true),
        "deny" => (false, true, true),
        _ => return Err("the access must be read, write, readwrite or deny"),
    };
    let acl = FilterAcl { filter: filter.to_owned(), allows, reads, writes };
    name::is_filter(filter)
        .then_some(acl)
        .ok_or("the topic has a misplaced wildcard; a comment needs a line of its own")
}

impl AclFile {
    pub fn parse(_: &Path, text: &str) -> Result<Self, String> {
        let (mut file, mut user) = (Self::default(), "");
        for (number, line) in lines(text) {
            let (word, rest) = line.split_once([' ', '\t']).unwrap_or_default();
            let acl = || parse_acl(rest.trim()).map_err(|cause| format!("line {number}: {cause}"));
            match &*word.to_ascii_lowercase() {
                "user" => user = rest.trim(),
                "topic" => file.topics.entry(user.to_owned()).or_default().push(acl()?),
                "pattern" => file.patterns.push(acl()?),
                _ => return Err(format!("line {number}: a line must have `user`, `topic` or `pattern`, and a value")),
            }
        }
        Ok(file)
    }

    /// As in Mosquitto, the user's own lines decide before the patterns, and within each a `deny` comes first.
    pub fn allows(&self, names: Names<'_>, wish: Wish<'_>) -> bool {
        let own = self.topics.get(names.user).and_then(|acls| wish.decide(acls, |filter, _| Some(filter.into())));
        let has_wildcard = || [names.user, names.client_id].iter().any(|name| name.contains(['+', '#']));
        own.unwrap_or_else(|| {
            !has_wildcard() && wish.decide(&self.patterns, |filter, _| names.fill(filter)) == Some(true)
        })
    }
}
