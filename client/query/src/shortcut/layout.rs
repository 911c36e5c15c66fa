//! Finds members in JSON objects that resemble each other. A device writes the same names in the same order each time, so
//! the bytes between the values are only compared with those of an earlier object, the model.

use std::ops::Range;

use super::stencil::Stencil;
use crate::{document::place_of, json_members};

/// A larger object is no reading, and is not worth a copy.
const BYTES_MAX: usize = 64 << 10;
/// The model is replaced after this many objects in a row have not fitted its stencil.
const MISFITS_MAX: u32 = 256;

#[derive(Debug, Default)]
pub(super) struct Layout {
    names: Vec<String>,
    /// The place of each name's value, which is empty if the object lacks it.
    places: Vec<Range<usize>>,
    model: Vec<u8>,
    /// It is empty while there is no model.
    members: Vec<Member>,
    stencil: Option<Stencil>,
    /// The objects since `places` were those of the model.
    misfits: u32,
}

/// A member of the model.
#[derive(Debug)]
struct Member {
    /// The end of the value before it.
    start: usize,
    value: Range<usize>,
    /// Its number among the names.
    number: Option<usize>,
}

impl Layout {
    pub fn new(names: Vec<String>) -> Self {
        Self { places: vec![0..0; names.len()], names, ..Self::default() }
    }

    /// Returns `None` unless the bytes are an object that [`json_members::scan`] accepts, in UTF-8.
    #[inline]
    pub fn read(&mut self, object: &[u8]) -> Option<()> {
        if self.stencil.as_ref().is_some_and(|stencil| stencil.fits(object)) {
            if self.misfits > 0 {
                self.return_to_model();
            }
            return Some(());
        }
        if self.names.is_empty() { Some(()) } else { self.read_misfit(object) }
    }

    /// Returns the JSON of a member in the object that was read last.
    #[inline]
    pub fn get<'a>(&self, object: &'a [u8], number: usize) -> &'a [u8] {
        object.get(self.places[number].clone()).unwrap_or_default()
    }

    #[inline(never)]
    fn read_misfit(&mut self, object: &[u8]) -> Option<()> {
        (object.len() <= BYTES_MAX && (object.is_ascii() || str::from_utf8(object).is_ok())).then_some(())?;
        self.misfits += 1;
        if self.misfits > MISFITS_MAX || self.follow(object).is_none() {
            return self.learn(object);
        }
        // Objects that take turns would never use a stencil, so it waits for the second of a kind.
        if self.stencil.is_none() {
            let stencil = self.stencil.insert(Stencil::of(&self.model));
            self.members.iter().for_each(|Member { value, .. }| stencil.open(value.start, &self.model[value.clone()]));
        }
        Some(())
    }

    /// Reads an object that differs from the model only in its values.
    fn follow(&mut self, object: &[u8]) -> Option<()> {
        let mut rest = object;
        for member in &self.members {
            let value = rest.strip_prefix(&self.model[member.start..member.value.start])?;
            rest = value.get(json_members::value_len(value)?..)?;
            if let Some(number) = member.number {
                self.places[number] = object.len() - value.len()..object.len() - rest.len();
            }
        }
        rest.iter().eq(&self.model[self.members.last()?.value.end..]).then_some(())
    }

    /// Makes an object the model.
    fn learn(&mut self, object: &[u8]) -> Option<()> {
        self.stencil = None;
        self.members.clear();
        let scanned = json_members::scan(object, |name, value| {
            let start = self.members.last().map_or(0, |before| before.value.end);
            self.members.push(Member { start, value, number: place_of(name, &self.names) });
        });
        match scanned {
            Some(()) => object.clone_into(&mut self.model),
            None => self.members.clear(),
        }
        self.return_to_model();
        scanned
    }

    fn return_to_model(&mut self) {
        self.misfits = 0;
        self.places.fill(0..0);
        for Member { value, number, .. } in &self.members {
            number.iter().for_each(|number| self.places[*number] = value.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, sample::Index};

    use super::*;

    const MODEL: &[u8] =
        r#"{"a":-10.5e1,"s":"Az09 é","e":"\n\u0041","o":{"a":true},"z":0.25, "a":70,"n":null}"#.as_bytes();

    proptest! {
        #[test]
        fn a_changed_object_is_read_as_if_it_were_the_first(
            changes in prop::collection::vec((any::<Index>(), prop::sample::select(&b"019azAZ\"\\ ,-\xc3"[..]), any::<bool>()), 1..200),
        ) {
            let names = || ["a", "s", "z", "y"].map(String::from).to_vec();
            let read = |layout: &mut Layout, object: &[u8]| {
                layout.read(object).map(|()| [0, 1, 2, 3].map(|number| layout.get(object, number).to_vec()))
            };
            let mut layout = Layout::new(names());
            for (place, byte, replaces) in changes {
                let place = place.index(MODEL.len());
                let changed = [&MODEL[..place], &[byte], &MODEL[place + usize::from(replaces)..]].concat();
                for object in [MODEL, MODEL, &changed] {
                    prop_assert_eq!(read(&mut layout, object), read(&mut Layout::new(names()), object));
                }
            }
        }
    }
}
