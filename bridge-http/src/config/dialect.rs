//! The two dialects of version 2. A setting chooses one, because they give the same requests different meanings.

use std::str::FromStr;

/// The product whose behavior the routes below `/topics` and `/consumers` follow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Dialect {
    /// The Strimzi bridge: `error_code` is the HTTP status, and a commit names the next offset to read.
    #[default]
    Strimzi,
    /// The Confluent REST Proxy: `error_code` has five digits, and a commit names the last offset that was read.
    Confluent,
}

impl FromStr for Dialect {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.to_ascii_lowercase().as_str() {
            "strimzi" => Ok(Self::Strimzi),
            "confluent" => Ok(Self::Confluent),
            _ => Err("the dialect must be strimzi or confluent".to_owned()),
        }
    }
}
