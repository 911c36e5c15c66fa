//! What a Sparkplug birth message defines: the names of aliases, and the types of metrics.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    ops::Range,
};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{
    sparkplug::{nested, path_of, payload},
    sparkplug_messages::{Metric, Template},
};

/// The memory for the definitions of one birth message while it is read.
const BYTES_MAX: usize = 8 << 20;

/// The form in which a birth is read and stored. Routes store it, so its names must stay.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Definitions {
    names: BTreeMap<u64, String>,
    /// A name follows a slash, and so does that of each member of a template.
    types: BTreeMap<String, u32>,
    pub bytes: usize,
}

impl Definitions {
    fn add(&mut self, metrics: Vec<Bytes>, parent: &str, depth: usize) -> Result<(), String> {
        for metric in metrics {
            let Metric { name: Some(name), alias, datatype, template, .. } = nested(metric, depth)? else { continue };
            let path = path_of(parent, &name)?;
            self.bytes += 128 + name.len() + path.len();
            if self.bytes > BYTES_MAX {
                return Err("the birth message has too many metrics".to_owned());
            } else if let Some(template) = template {
                self.add(nested::<Template>(template, depth)?.metrics, &path, depth + 1)?;
            }
            self.names.extend(alias.map(|alias| (alias, name)));
            self.types.extend(datatype.map(|datatype| (path, datatype)));
        }
        Ok(())
    }
}

/// The form in which a birth is kept. A metric takes 28 bytes and its name.
#[derive(Debug, Default, Hash)]
pub(crate) struct Birth {
    text: String,
    /// Both lists are sorted, and their ranges lie in the text.
    names: Vec<(u64, Range<u32>)>,
    types: Vec<(Range<u32>, u32)>,
}

impl Birth {
    pub(super) fn parse(data: &Bytes) -> Result<Self, String> {
        let mut definitions = Definitions::default();
        definitions.add(payload(data)?.metrics, "", 0)?;
        Ok(Self::from(&definitions))
    }

    pub(super) fn name_of(&self, alias: u64) -> Option<&str> {
        let place = self.names.binary_search_by_key(&alias, |(own, _)| *own).ok()?;
        Some(self.text_at(&self.names[place].1))
    }

    pub(super) fn type_of(&self, path: &str) -> Option<u32> {
        Some(self.entry_of(path)?.1)
    }

    /// Equal births have equal digests while the program runs.
    pub(super) fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish()
    }

    /// Returns about the memory that it takes.
    pub(super) fn bytes(&self) -> usize {
        160 + self.text.len() + size_of_val(&self.names[..]) + size_of_val(&self.types[..])
    }

    fn entry_of(&self, path: &str) -> Option<&(Range<u32>, u32)> {
        Some(&self.types[self.types.binary_search_by(|(own, _)| self.text_at(own).cmp(path)).ok()?])
    }

    fn text_at(&self, place: &Range<u32>) -> &str {
        &self.text[place.start as usize..place.end as usize]
    }

    fn add_text(&mut self, text: &str) -> Range<u32> {
        let start = self.text.len() as u32;
        self.text += text;
        start..self.text.len() as u32
    }
}

impl From<&Definitions> for Birth {
    fn from(Definitions { names, types, .. }: &Definitions) -> Self {
        let mut birth = Self::default();
        birth.types = types.iter().map(|(path, datatype)| (birth.add_text(path), *datatype)).collect();
        let shared = |(alias, name): (&u64, &String)| {
            let known = birth.entry_of(&format!("/{name}")).map(|(path, _)| path.start + 1..path.end);
            (*alias, known.unwrap_or_else(|| birth.add_text(name)))
        };
        birth.names = names.iter().map(shared).collect();
        birth.text.shrink_to_fit();
        birth
    }
}

impl From<&Birth> for Definitions {
    fn from(birth: &Birth) -> Self {
        Self {
            names: birth.names.iter().map(|(alias, name)| (*alias, birth.text_at(name).to_owned())).collect(),
            types: birth.types.iter().map(|(path, datatype)| (birth.text_at(path).to_owned(), *datatype)).collect(),
            bytes: 128 * birth.types.len() + 2 * birth.text.len(),
        }
    }
}
