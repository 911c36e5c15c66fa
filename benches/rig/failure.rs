//! The error type of the benchmarks.

/// Any error ends the benchmark with its message.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;
