//! The `tidemark` program. Its commands are a library (`lib.rs`), because cargo can compile a library while the broker
//! is still being optimised, whereas a binary has to wait.

fn main() -> std::process::ExitCode {
    tidemark::run()
}
