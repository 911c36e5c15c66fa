//! The `tidemark` program. Its commands are a library (`lib.rs`), so that tests can assemble brokers.

fn main() -> std::process::ExitCode {
    tidemark::run()
}
