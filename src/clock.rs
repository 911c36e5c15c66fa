//! Gives the commands that stamp records without a broker a clock that never shows a time before the build date.

use crate::{assembly::Machine, output};

/// Returns the real machine with that floor under its clock, and warns if the clock is wrong.
pub(crate) fn from_build_date() -> Machine {
    let machine = Machine::real();
    machine.clock.set_floor(0);
    if machine.clock.read().is_behind() {
        output::note(
            "warning: this machine's clock is before the program's build date, so records are stamped from that date on, \
             and retention may delete them early\n  next: set the clock",
        );
    }
    machine
}
