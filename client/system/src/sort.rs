//! A released trait that now only calls the standard library's sort.
#![allow(deprecated, reason = "this file defines the trait")]

use std::cmp::Ordering;

/// The counterparts of `sort`, `sort_by` and `sort_by_key`.
#[deprecated = "use the methods of slices"]
pub trait SharedSort<T> {
    /// Sorts with a comparison.
    fn shared_sort_by(&mut self, compare: impl Fn(&T, &T) -> Ordering);

    /// Sorts by a key.
    fn shared_sort_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        self.shared_sort_by(|one, other| key(one).cmp(&key(other)));
    }

    /// Sorts in ascending order.
    fn shared_sort(&mut self)
    where
        T: Ord,
    {
        self.shared_sort_by(T::cmp);
    }
}

impl<T> SharedSort<T> for [T] {
    fn shared_sort_by(&mut self, compare: impl Fn(&T, &T) -> Ordering) {
        self.sort_by(compare);
    }
}
