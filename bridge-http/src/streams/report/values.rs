//! Turns the query of a device into a JSON object. Devices cannot show an error, so every query has a meaning.

use serde_json::{Map, Value};

/// Returns the parameters as strings. A name that is repeated has an array of them.
pub(super) fn parse(query: &str) -> Map<String, Value> {
    let mut values = Map::new();
    for part in query.split('&').filter(|part| !part.is_empty()) {
        let (name, value) = part.split_once('=').unwrap_or((part, ""));
        let (known, value) = (values.entry(decode(name)).or_insert(Value::Null), Value::from(decode(value)));
        match known {
            Value::Null => *known = value,
            Value::Array(all) => all.push(value),
            _ => *known = Value::Array(vec![known.take(), value]),
        }
    }
    values
}

/// Decodes as a form is. A percent sign without two hex digits is itself, and text that is not UTF-8 is Latin-1.
fn decode(text: &str) -> String {
    let bytes: Vec<u8> = percent_encoding::percent_decode_str(&text.replace('+', " ")).collect();
    String::from_utf8(bytes).unwrap_or_else(|error| error.as_bytes().iter().copied().map(char::from).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_query_becomes_an_object() {
        let values = parse("t=21.50&id=007&hum=45%&unit=%B0C&room=K%C3%BCche+1%2B2&on&&a=1&a=2&a=%4");
        let expected = json!({"t": "21.50", "id": "007", "hum": "45%", "unit": "°C", "room": "Küche 1+2", "on": "", "a": ["1", "2", "%4"]});
        assert_eq!(Value::from(values), expected);
    }
}
