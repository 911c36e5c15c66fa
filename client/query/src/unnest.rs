//! Evaluates a query once for each element of the arrays that it names in `UNNEST`.

use crate::{Query, Row, Value, json, language::Array};

/// The most bytes that the rows of one record may read or produce. Each row can repeat the whole record.
const WORK_BYTES_MAX: usize = 32 << 20;
/// What a row costs besides its texts.
const ROW_BYTES: usize = 128;

impl<'a> Row<'a> {
    pub(crate) fn elements_of(&self, (field, steps, number): &Array, count_max: usize) -> Vec<&'a str> {
        match self.path(*field, steps, *number) {
            Value::Json(std::borrow::Cow::Borrowed(text)) if text.starts_with('[') => json::elements(text, count_max),
            Value::Null => Vec::new(),
            _ => {
                self.unreadable();
                Vec::new()
            }
        }
    }
}

impl Query {
    /// Calls `matched` for each row of a record for which the condition is true.
    #[inline]
    pub(crate) fn for_each_match<'a>(&'a self, row: &Row<'a>, mut matched: impl FnMut()) {
        if self.has_many_rows {
            self.for_each_element(row, 0, || {
                if self.test_element(row) == Some(true) {
                    matched();
                }
            });
        } else if self.matches(row) {
            matched();
        }
    }

    /// Returns whether the condition holds for any element. A record without elements counts as having a null.
    pub(crate) fn test_any_element<'a>(&'a self, row: &Row<'a>) -> Option<bool> {
        let mut any = Some(false);
        self.for_each_element(row, 1, || {
            if any != Some(true) {
                any = self.test_element(row).and_then(|truth| if truth { Some(true) } else { any });
            }
        });
        if any == Some(true) {
            row.take_unreadable();
        }
        any
    }

    /// Several arrays advance together, and the shorter ones continue with nulls.
    fn for_each_element<'a>(&'a self, row: &Row<'a>, rows_min: usize, mut visit: impl FnMut()) {
        let count_max = WORK_BYTES_MAX / ROW_BYTES / self.names.arrays.len() + 1;
        let arrays: Vec<_> = self.names.arrays.iter().map(|array| row.elements_of(array, count_max)).collect();
        let headers =
            row.record.headers.iter().map(|one| size_of_val(one) + one.value.as_ref().map_or(0, |value| value.len()));
        let row_bytes = ROW_BYTES * arrays.len()
            + self.clauses.get("select").map_or(0, str::len)
            + row.record.key.as_ref().map_or(0, |key| key.len())
            + headers.sum::<usize>();
        row.remember_paths(self.names.paths.len());
        let mut is_unreadable = row.take_unreadable();
        for index in 0..arrays.iter().map(Vec::len).fold(rows_min, usize::max) {
            if row.add_work(row_bytes) > WORK_BYTES_MAX {
                row.is_cut.set(true);
                break;
            }
            row.elements.replace(arrays.iter().map(|array| array.get(index).copied()).collect());
            visit();
            is_unreadable |= row.take_unreadable();
        }
        row.is_unreadable.set(is_unreadable);
    }
}
