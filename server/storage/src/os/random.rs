//! Random numbers from the kernel, or from a seed in tests and simulations.

pub use tidemark_system::Random;

/// The seeds for a randomised test: `$SEEDS` of them (default `usual`), starting at `$SEEDS_FROM`.
#[cfg(any(test, feature = "test-hooks"))]
#[doc(hidden)]
pub fn seeds(usual: u64) -> std::ops::Range<u64> {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let from = number("SEEDS_FROM").unwrap_or(0);
    from..from + number("SEEDS").unwrap_or(usual)
}
