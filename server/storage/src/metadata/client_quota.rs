//! The entities and values of client quotas (KIP-546). `controller` validates the keys, and `quota` enforces them.

use std::collections::BTreeMap;

/// The type of one part of a quota entity (Kafka's `ClientQuotaEntity`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum EntityType {
    /// A principal's name.
    User = 0,
    /// The client id in the request header.
    ClientId = 1,
    /// A client's IP address.
    Ip = 2,
}

impl EntityType {
    const ALL: [Self; 3] = [Self::User, Self::ClientId, Self::Ip];

    /// Finds the type by its name on the wire.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|known| known.name() == name)
    }

    /// Finds the type by its number in a metadata record.
    pub(super) fn from_byte(byte: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|known| *known as u8 == byte)
    }

    /// The type's name on the wire.
    pub fn name(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::ClientId => "client-id",
            Self::Ip => "ip",
        }
    }
}

/// The clients to which a quota applies. The name `None` is the default for clients without their own quota.
pub type QuotaEntity = BTreeMap<EntityType, Option<String>>;

/// The finite value of a quota. Values are compared by their bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuotaValue(u64);

impl QuotaValue {
    /// Returns `None` if the value is NaN or infinite.
    pub fn new(value: f64) -> Option<Self> {
        value.is_finite().then_some(Self(value.to_bits()))
    }

    /// The number.
    pub fn get(self) -> f64 {
        f64::from_bits(self.0)
    }

    pub(super) fn to_bits(self) -> i64 {
        self.0.cast_signed()
    }

    pub(super) fn from_bits(bits: i64) -> Option<Self> {
        Self::new(f64::from_bits(bits.cast_unsigned()))
    }
}
