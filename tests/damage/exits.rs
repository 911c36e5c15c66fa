//! A broker that must stop exits with a meaningful code and loses no data.

use rustix::process::Signal;
use tidemark_client::Start;

use super::{
    broker,
    records::{TOPIC, read, write},
};

/// EX_SOFTWARE.
const DEFECT: i32 = 70;
/// 128 + SIGINT, as shells show it.
const AT_ONCE: i32 = 130;

/// A file size limit makes the next write fail with EFBIG. A full disk would not do, because the broker waits for
/// space.
#[cfg(target_os = "linux")]
#[test]
fn a_failed_write_ends_the_broker_and_loses_nothing() {
    use rustix::process::{Pid, Resource, Rlimit, prlimit};

    use super::records::{check_all, write_once};
    /// EX_IOERR.
    const DISK: i32 = 74;
    let mut first = broker().start();
    write(&first, 0, 20);
    let limit = Rlimit { current: Some(4096), maximum: None };
    prlimit(Pid::from_raw(first.id().cast_signed()), Resource::Fsize, limit).unwrap();
    write_once(&first).expect_err("nothing can be written");
    let status = first.wait();
    let output = first.printed();
    assert_eq!(status.code(), Some(DISK), "{status}: {output}");
    for words in ["journal", "look at the disk", "start again"] {
        assert!(output.contains(words), "{words:?} is not in:\n{output}");
    }
    let second = broker().data(first.data()).start();
    check_all(&second, 20);
    write(&second, 20, 25);
    check_all(&second, 25);
}

/// Both signals are sent while the broker is paused, so that the second arrives before the clean shutdown ends.
#[test]
fn a_second_signal_ends_the_broker_at_once_and_loses_nothing() {
    let mut first = broker().start();
    write(&first, 0, 20);
    for signal in [Signal::STOP, Signal::TERM, Signal::INT, Signal::CONT] {
        first.signal(signal);
    }
    let status = first.wait();
    assert_eq!(status.code(), Some(AT_ONCE), "{status}: {}", first.printed());
    assert!(first.printed().contains("exiting without a clean shutdown"), "{}", first.printed());
    let second = broker().data(first.data()).start();
    assert_eq!(read(&second, Start::Earliest).unwrap(), (0..20).collect::<Vec<_>>(), "{TOPIC}");
}

#[test]
fn a_panic_in_a_thread_of_the_storage_ends_the_broker() {
    for thread in ["journal-sync", "checkpoint"] {
        let output = match broker().environment("TIDEMARK_TEST_PANIC", thread).try_start() {
            Ok(mut started) => {
                assert_eq!(started.wait().code(), Some(DEFECT));
                started.printed()
            }
            Err(output) => output,
        };
        assert!(output.contains(&format!("thread {thread} panicked; exiting")), "{output}");
    }
}
