//! Finds the keys outside of which a condition cannot be true.

use std::cmp::Ordering::{Greater, Less};

use super::expression::{Expression, Field, Operator};
use crate::{Value, value::is_date};

impl Expression {
    /// Returns `None` if any key may match. A key that ends with a slash stands for all that begin with it.
    pub(crate) fn possible_keys(&self) -> Option<Vec<&str>> {
        let is_key = |one: &Self| matches!(one.operator, Operator::Field(Field::Key));
        match (&self.operator, &self.operands[..]) {
            (Operator::And, all) => all.iter().filter_map(Self::possible_keys).min_by_key(Vec::len),
            (Operator::Or, all) => Some(all.iter().map(Self::possible_keys).collect::<Option<Vec<_>>>()?.concat()),
            (Operator::Compare(holds), [key, other] | [other, key])
                if is_key(key) && !holds(Less) && !holds(Greater) =>
            {
                Some(vec![other.exact_text()?])
            }
            (Operator::In, [key, others @ ..]) if is_key(key) => others.iter().map(Self::exact_text).collect(),
            (Operator::Like(_, start), [key]) if is_key(key) => Some(vec![&start[..=start.rfind('/')?]]),
            _ => None,
        }
    }

    /// A date also equals its other spellings.
    fn exact_text(&self) -> Option<&str> {
        let Operator::Literal(Value::Text(text)) = &self.operator else { return None };
        (!is_date(text.as_bytes())).then_some(text)
    }
}

#[cfg(test)]
mod tests {
    use crate::Query;

    #[test]
    fn only_a_condition_that_rules_out_all_other_keys_names_some() {
        for (condition, expected) in [
            ("key = 'a'", Some("a")),
            ("'a' = key AND value.t > 3", Some("a")),
            ("key IN ('b', 'a') OR key = 'c'", Some("a b c")),
            ("key LIKE 'site/7/p_mp%' OR key = 'site/7/x'", Some("site/7/")),
            ("key LIKE 'a/_b/%' ESCAPE '/'", None),
            ("key LIKE 'site%/x/'", None),
            ("key = 'a' OR value.t > 3", None),
            ("key <> 'a'", None),
            ("key <= 'a'", None),
            ("NOT key = 'a'", None),
            ("key NOT IN ('a')", None),
            ("key NOT LIKE 'a/%'", None),
            ("key IN ('a', value.id)", None),
            ("LOWER(key) = 'a'", None),
            ("key = '2026-12-24T10:00:00Z'", None),
        ] {
            let wanted = Query::parse(Some(condition), None).unwrap().wanted_keys();
            let keys = wanted.map(|wanted| Vec::from_iter(wanted.keys().map(String::from_utf8_lossy)).join(" "));
            assert_eq!(keys.as_deref(), expected, "{condition}");
        }
    }
}
