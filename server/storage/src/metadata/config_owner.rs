//! The resources other than topics and brokers that have settings. `topic_config` lists their keys.

/// The type and name of such a resource.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConfigOwner {
    /// A consumer group, which need not exist.
    Group(String),
    /// A subscription to client metrics (KIP-714). It is stored and listed, but no metrics are collected.
    ClientMetrics(String),
}

impl ConfigOwner {
    /// The name.
    pub fn name(&self) -> &str {
        match self {
            Self::Group(name) | Self::ClientMetrics(name) => name,
        }
    }

    pub(super) fn to_byte(&self) -> u8 {
        match self {
            Self::Group(_) => 0,
            Self::ClientMetrics(_) => 1,
        }
    }

    pub(super) fn from_byte(byte: u8, name: String) -> Option<Self> {
        match byte {
            0 => Some(Self::Group(name)),
            1 => Some(Self::ClientMetrics(name)),
            _ => None,
        }
    }
}
