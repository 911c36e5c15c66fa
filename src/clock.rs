//! Gives the clients in this process a clock that never shows a time before the program's build date.

use tidemark_server::os::clock::Clock;

use crate::output;

/// Returns a clock that the clients of this process also use. A broker gives it a floor when it opens its directory.
pub(crate) fn shared() -> Clock {
    let clock = Clock::system();
    let own = clock.clone();
    tidemark_client::clock::replace(move || own.wall_ms());
    clock
}

/// Like [`shared`], for a command that stamps records without a broker. It warns if the machine's clock is wrong.
pub(crate) fn from_build_date() -> Clock {
    let clock = shared();
    clock.set_floor(0);
    if clock.read().is_behind() {
        output::note(
            "warning: this machine's clock is before the program's build date, so records are stamped from that date on, \
             and retention may delete them early\n  next: set the clock",
        );
    }
    clock
}
