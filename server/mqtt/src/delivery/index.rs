//! Finds the filters that match a name. A sorted map serves as the trie, so a filter costs one entry at any depth.

use std::{collections::BTreeMap, ops::Bound, sync::Arc};

pub(crate) struct Index<T>(BTreeMap<String, Vec<Arc<T>>>);

impl<T> Default for Index<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T> Index<T> {
    pub fn insert(&mut self, filter: &str, subscriber: Arc<T>) {
        self.0.entry(filter.to_owned()).or_default().push(subscriber);
    }

    pub fn remove(&mut self, filter: &str, subscriber: &T) {
        if let Some(all) = self.0.get_mut(filter) {
            all.retain(|other| !std::ptr::eq(&**other, subscriber));
            if all.is_empty() {
                self.0.remove(filter);
            }
        }
    }

    pub fn filters(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    pub fn subscribers(&self) -> impl Iterator<Item = &Arc<T>> {
        self.0.values().flatten()
    }

    /// Returns the subscribers of each matching filter.
    pub fn matching(&self, name: &str) -> Vec<&[Arc<T>]> {
        let mut found = Vec::new();
        self.descend(&mut String::with_capacity(name.len() + 2), Some(name), &mut found);
        found
    }

    /// `path` has the levels of a filter that match the name up to `rest`, each with its slash.
    fn descend<'a>(&'a self, path: &mut String, rest: Option<&str>, found: &mut Vec<&'a [Arc<T>]>) {
        let mut later = self.0.range::<str, _>((Bound::Included(path.as_str()), Bound::Unbounded));
        if !later.next().is_some_and(|(filter, _)| filter.starts_with(path.as_str())) {
            return;
        }
        let (len, allows_wildcards) = (path.len(), !path.is_empty() || !rest.is_some_and(|name| name.starts_with('$')));
        path.push('#');
        found.extend(self.0.get(path).filter(|_| allows_wildcards).map(Vec::as_slice));
        let Some(rest) = rest else { return };
        let (level, rest) = rest.split_once('/').map_or((rest, None), |(level, rest)| (level, Some(rest)));
        for level in &[level, "+"][..=usize::from(allows_wildcards)] {
            path.truncate(len);
            path.push_str(level);
            if rest.is_none() {
                found.extend(self.0.get(path).map(Vec::as_slice));
            }
            path.push('/');
            self.descend(path, rest, found);
        }
    }
}

#[cfg(test)]
mod tests {
    use tidemark_system::Random;

    use super::*;
    use crate::name;

    #[test]
    fn the_index_finds_what_a_comparison_with_each_filter_finds() {
        let (random, mut index, mut filters) = (Random::seeded(1), Index::default(), Vec::<Arc<String>>::new());
        let levels = |choices| {
            (0..=random.below(4))
                .map(|_| ["a", "a!", "", "$a", "+", "#"][random.below(choices) as usize])
                .collect::<Vec<_>>()
                .join("/")
        };
        for _ in 0..5000 {
            let (filter, name) = (Arc::new(levels(6)), levels(4));
            if name::is_filter(&filter) {
                index.insert(&filter, filter.clone());
                filters.push(filter);
            }
            if filters.len() > 30 {
                let old = filters.swap_remove(random.below(30) as usize);
                index.remove(&old, &old);
            }
            let mut found = index.matching(&name).concat();
            let mut expected: Vec<_> = filters.iter().filter(|filter| name::matches(filter, &name)).cloned().collect();
            found.sort();
            expected.sort();
            assert_eq!(found, expected, "{name}");
        }
    }
}
