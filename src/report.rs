//! Prints the outcomes of an operation on several named resources.

use tidemark_client::admin::Outcomes;

use crate::{failure::Failure, output};

/// Prints each outcome, and fails if any of them is an error.
pub(crate) fn report<T>(outcomes: Outcomes<T>, done: impl Fn(&str, &T) -> String) -> Result<(), Failure> {
    let mut failed = false;
    for (name, outcome) in outcomes {
        match outcome {
            Ok(value) => output::print_line(&done(&name, &value))?,
            Err(error) => {
                failed = true;
                Failure::from(error).print();
            }
        }
    }
    if failed { Err(Failure::already_reported()) } else { Ok(()) }
}
