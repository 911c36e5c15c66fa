//! The form in which a row waits in memory: the field id and the value of each cell that is not null, and then a zero. A day
//! thus takes no memory for the columns that it lacks.

use bytes::{Buf, BufMut};
use tidemark_query::Value;

use super::{ColumnType, DaySchema};

/// Returns a time in microseconds. A timestamp beyond the year 9999 arrives as an integer of milliseconds.
pub(super) fn micros(time: &Value<'_>) -> Option<i64> {
    match time {
        Value::Integer(ms) => ms.checked_mul(1000),
        _ => time.nanoseconds()?.div_euclid(1000).try_into().ok(),
    }
}

/// Takes the cells of an export with their field ids.
pub(super) fn put_row(out: &mut Vec<u8>, schema: &DaySchema, ids: &[i32], cells: &[Value<'_>]) {
    for (id, cell) in ids.iter().zip(cells).filter(|(_, cell)| **cell != Value::Null) {
        if schema.column(*id).is_some_and(|column| column.column_type == ColumnType::Timestamptz) {
            put_cell(out, *id, &micros(cell).map_or(Value::Null, Value::Integer));
        } else {
            put_cell(out, *id, cell);
        }
    }
    out.put_u16(0);
}

/// Returns the cells of the next row as a file has them.
pub(super) fn take_row<'a, 'r>(
    schema: &'r DaySchema,
    rest: &'r mut &'a [u8],
) -> impl Iterator<Item = (i32, Value<'a>)> + 'r {
    std::iter::from_fn(|| take_cell(schema, rest))
}

fn put_cell(out: &mut Vec<u8>, id: i32, cell: &Value<'_>) {
    let number = match cell {
        Value::Boolean(truth) => u64::from(*truth),
        Value::Integer(number) => number.cast_unsigned(),
        Value::Double(number) => number.to_bits(),
        Value::Text(text) => {
            out.put_u16(id as u16);
            out.put_u32(text.len() as u32);
            return out.put_slice(text.as_bytes());
        }
        Value::Null | Value::Time(_) | Value::Digits(_) | Value::Bytes(_) | Value::Json(_) => return,
    };
    out.put_u16(id as u16);
    out.put_u64(number);
}

/// Returns `None` at the end of a row.
fn take_cell<'a>(schema: &DaySchema, rest: &mut &'a [u8]) -> Option<(i32, Value<'a>)> {
    let id = i32::from(rest.get_u16());
    let cell = match schema.column(id)?.column_type {
        ColumnType::Boolean => Value::Boolean(rest.get_u64() != 0),
        ColumnType::Long | ColumnType::Timestamptz => Value::Integer(rest.get_i64()),
        ColumnType::Double => Value::Double(rest.get_f64()),
        ColumnType::String => {
            let length = rest.get_u32() as usize;
            Value::Text(String::from_utf8_lossy(rest.split_off(..length)?))
        }
    };
    Some((id, cell))
}
