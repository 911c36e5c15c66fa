//! The release that a broker runs, and the levels of `tidemark.version` that it supports.
//!
//! A broker states both in the incarnation id of its registration. Every release stores and forwards that id, so the
//! metadata knows the release of a stopped broker even if an older controller registered it, and a rollback replaces
//! the statement together with the registration.

use std::fmt;

use uuid::{Builder, Uuid, Version};

use super::feature::{LEVEL_MAX, LEVEL_MIN};

/// A release of Tidemark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Release {
    /// The major, minor and patch version.
    pub version: [u8; 3],
    /// The lowest level of `tidemark.version` that the release supports.
    pub level_min: i16,
    /// The highest such level.
    pub level_max: i16,
}

impl Release {
    /// The release of this program.
    pub const OWN: Self = Self {
        version: [
            number(env!("CARGO_PKG_VERSION_MAJOR")),
            number(env!("CARGO_PKG_VERSION_MINOR")),
            number(env!("CARGO_PKG_VERSION_PATCH")),
        ],
        level_min: LEVEL_MIN,
        level_max: LEVEL_MAX,
    };

    /// The release whose incarnation ids are entirely random.
    const FIRST: Self = Self { version: [0, 1, 0], level_min: 0, level_max: 0 };

    /// Returns an incarnation id that names this release. It is a UUID of version 8 that keeps 82 bits of `random`.
    pub fn incarnation(self, random: Uuid) -> Uuid {
        let mut bytes = random.into_bytes();
        bytes[..3].copy_from_slice(&self.version);
        (bytes[3], bytes[4]) = (self.level_min as u8, self.level_max as u8);
        Builder::from_custom_bytes(bytes).into_uuid()
    }

    /// Returns the release of the process that has this incarnation id.
    pub fn of(incarnation: Uuid) -> Self {
        let [major, minor, patch, level_min, level_max, ..] = incarnation.into_bytes();
        match incarnation.get_version() {
            Some(Version::Custom) => {
                Self { version: [major, minor, patch], level_min: level_min.into(), level_max: level_max.into() }
            }
            _ => Self::FIRST,
        }
    }

    /// Returns whether the release can work in a cluster at this level.
    pub fn supports(self, level: i16) -> bool {
        (self.level_min..=self.level_max).contains(&level)
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [major, minor, patch] = self.version;
        write!(f, "{major}.{minor}.{patch}")
    }
}

#[allow(clippy::panic, reason = "the compiler evaluates this function")]
const fn number(text: &str) -> u8 {
    match u8::from_str_radix(text, 10) {
        Ok(number) => number,
        Err(_) => panic!("each part of the version must be below 256"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::os::random::Random;

    #[test]
    fn an_incarnation_names_its_release_and_a_random_one_the_first() {
        let random = Random::seeded(7);
        for _ in 0..1000 {
            assert_eq!(Release::of(Release::OWN.incarnation(random.uuid())), Release::OWN);
            assert_eq!(Release::of(random.uuid()), Release::FIRST);
        }
        assert_ne!(Release::OWN.incarnation(random.uuid()), Release::OWN.incarnation(random.uuid()));
        assert_eq!(Release::OWN.to_string(), env!("CARGO_PKG_VERSION"));
        assert!(!Release::of(Uuid::nil()).supports(1));
    }
}
