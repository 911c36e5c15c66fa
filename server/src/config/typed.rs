//! Parses the text of a setting, and describes the valid values of each type.

/// A type that a setting can have.
pub trait SettingType: Sized {
    /// Returns `None` if the text is invalid.
    fn read(text: &str) -> Option<Self>;
    /// Describes the valid values for an error message.
    fn allowed() -> String;
}

macro_rules! whole_numbers {
    ($($number:ty),*) => {
        $(impl SettingType for $number {
            fn read(text: &str) -> Option<Self> {
                text.parse().ok()
            }
            fn allowed() -> String {
                format!("a whole number from {} to {}", Self::MIN, Self::MAX)
            }
        })*
    };
}

whole_numbers!(i16, i32, i64, u32, u64, usize);

impl SettingType for f64 {
    fn read(text: &str) -> Option<Self> {
        text.parse().ok()
    }

    fn allowed() -> String {
        "a number".to_owned()
    }
}

impl SettingType for bool {
    /// Ignores letter case, as Kafka does.
    fn read(text: &str) -> Option<Self> {
        [true, false].into_iter().find(|value| text.eq_ignore_ascii_case(&value.to_string()))
    }

    fn allowed() -> String {
        "true or false".to_owned()
    }
}
