//! Random numbers from the kernel, or from a seed in tests and simulations.

pub use tidemark_system::Random;
