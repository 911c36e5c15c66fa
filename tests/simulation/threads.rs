//! Makes threads, clocks and the kernel's random numbers repeatable, by defining the C functions behind them.
//!
//! After [`begin`], only one thread runs at a time. It runs until it waits, and the seed chooses the next one. The
//! brokers therefore use their real threads, locks and condition variables. The main thread runs all hosts' runtimes,
//! and lets the other threads run between two steps.
#![allow(unsafe_code, reason = "the functions replace those of the C library")]

use std::{
    cell::Cell,
    collections::BTreeMap,
    ffi::{CStr, c_int, c_long, c_uint, c_void},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use libc::{clockid_t, pthread_attr_t, pthread_t, timespec};
use tidemark_server::os::{blocking::may_wait, random::Random};
use tidemark_system::Mutex;

/// The wall clock at the start, in seconds since 1970. It lies after any build date.
pub const EPOCH_SECONDS: u64 = 4_000_000_000;
/// The monotonic clock at the start.
const UPTIME: Duration = Duration::from_secs(86_400);
const MAIN: usize = 0;

static NOW_NS: AtomicU64 = AtomicU64::new(0);
static RANDOM: OnceLock<Random> = OnceLock::new();
/// Only the running thread locks this, so nobody ever waits for it.
static THREADS: Mutex<BTreeMap<usize, Thread>> = Mutex::new(BTreeMap::new());
static NEXT_ID: AtomicU64 = AtomicU64::new(1);
/// Set when a task has waited for a thread that was waiting for the disk.
static STALLED: AtomicBool = AtomicBool::new(false);
/// Set while a disk is full. The journal then makes room under its lock, so tasks may have to wait.
pub static DISK_IS_FULL: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// The id of a thread that takes turns with the others.
    static OWN: Cell<Option<usize>> = const { Cell::new(None) };
}

struct Thread {
    /// 1 when the thread may go on.
    turn: Arc<AtomicU32>,
    handle: pthread_t,
    wait: Option<Wait>,
    has_timed_out: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Wait {
    on: Awaited,
    deadline_ns: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Awaited {
    Futex(usize),
    Exit(pthread_t),
    /// The simulated disk sleeps for its delays.
    Time,
}

/// Starts the simulation. The caller must be the only thread of the process.
pub fn begin(seed: u64) {
    RANDOM.set(Random::seeded(seed)).unwrap();
    THREADS.lock().insert(MAIN, Thread::new());
    OWN.set(Some(MAIN));
}

/// Sets the clocks, and runs the other threads until each of them waits.
pub fn run_until(now: Duration) {
    NOW_NS.store(now.as_nanos() as u64, SeqCst);
    while run_one() {}
}

/// Returns the time since the start.
pub fn now() -> Duration {
    Duration::from_nanos(NOW_NS.load(SeqCst))
}

impl Thread {
    fn new() -> Self {
        Self { turn: Arc::default(), handle: 0, wait: None, has_timed_out: false }
    }
}

/// Lets one thread run that can. Returns false if there is none.
fn run_one() -> bool {
    let (mut threads, now_ns) = (THREADS.lock(), NOW_NS.load(SeqCst));
    let can_run = |thread: &Thread| thread.wait.is_none_or(|wait| wait.deadline_ns <= now_ns);
    let ready: Vec<usize> = threads.range(1..).filter(|(_, thread)| can_run(thread)).map(|(id, _)| *id).collect();
    if ready.is_empty() {
        return false;
    }
    let next = ready[RANDOM.get().unwrap().below(ready.len() as u64) as usize];
    let thread = threads.get_mut(&next).unwrap();
    thread.has_timed_out |= thread.wait.take().is_some();
    let (theirs, ours) = (thread.turn.clone(), threads[&MAIN].turn.clone());
    drop(threads);
    give(&theirs);
    take(&ours);
    true
}

/// Blocks the calling thread. Returns whether the wait has timed out.
fn wait(own: usize, wait: Wait) -> bool {
    let mut threads = THREADS.lock();
    let thread = threads.get_mut(&own).unwrap();
    (thread.wait, thread.has_timed_out) = (Some(wait), false);
    let (ours, main) = (thread.turn.clone(), threads[&MAIN].turn.clone());
    drop(threads);
    if own == MAIN {
        wait_as_main();
    } else {
        give(&main);
        take(&ours);
    }
    THREADS.lock()[&own].has_timed_out
}

/// No time can pass while the main thread waits, so the delays of the disks end early, the shortest first.
fn wait_as_main() {
    while THREADS.lock()[&MAIN].wait.is_some() {
        if run_one() {
            continue;
        }
        let mut threads = THREADS.lock();
        let sleeping = threads.values_mut().filter(|thread| thread.wait.is_some_and(|wait| wait.on == Awaited::Time));
        let first =
            sleeping.min_by_key(|thread| thread.wait.map(|wait| wait.deadline_ns)).map(|first| first.wait.take());
        drop(threads);
        assert!(first.is_some(), "deadlock: a task waits for threads that all wait themselves");
        let is_allowed = may_wait() || DISK_IS_FULL.load(SeqCst);
        assert!(is_allowed || STALLED.swap(true, SeqCst), "a task waits for a lock whose holder waits for the disk");
    }
}

/// Ends up to `count` waits, and returns their number.
fn wake(on: Awaited, count: usize) -> usize {
    let mut threads = THREADS.lock();
    let waiting = threads.values_mut().filter(|thread| thread.wait.is_some_and(|wait| wait.on == on));
    waiting.take(count).map(|thread| thread.wait = None).count()
}

fn give(turn: &AtomicU32) {
    turn.store(1, SeqCst);
    let _ = rustix::thread::futex::wake(turn, rustix::thread::futex::Flags::PRIVATE, 1);
}

fn take(turn: &AtomicU32) {
    while turn.swap(0, SeqCst) == 0 {
        let _ = rustix::thread::futex::wait(turn, rustix::thread::futex::Flags::PRIVATE, 0, None);
    }
}

fn nanos(time: &timespec) -> u64 {
    (time.tv_sec as u64).saturating_mul(1_000_000_000).saturating_add(time.tv_nsec as u64)
}

/// Returns the C library's own function, which must have the type `F`.
unsafe fn original<F: Copy>(name: &CStr) -> F {
    // SAFETY: the name ends with a zero, and the caller vouches for the type.
    unsafe { std::mem::transmute_copy(&libc::dlsym(libc::RTLD_NEXT, name.as_ptr())) }
}

type Start = unsafe extern "C" fn(*mut c_void) -> *mut c_void;

unsafe extern "C" fn start_in_turn(start: *mut c_void) -> *mut c_void {
    // SAFETY: `pthread_create` has leaked this box for this thread.
    let (own, turn, start, argument) =
        *unsafe { Box::from_raw(start.cast::<(usize, Arc<AtomicU32>, Start, *mut c_void)>()) };
    take(&turn);
    OWN.set(Some(own));
    // SAFETY: this is the call that the creator asked for.
    let result = unsafe { start(argument) };
    OWN.set(None);
    let ended = THREADS.lock().remove(&own).unwrap();
    wake(Awaited::Exit(ended.handle), usize::MAX);
    let main = THREADS.lock()[&MAIN].turn.clone();
    give(&main);
    result
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_create(
    handle: *mut pthread_t,
    attributes: *const pthread_attr_t,
    start: Start,
    argument: *mut c_void,
) -> c_int {
    type Create = unsafe extern "C" fn(*mut pthread_t, *const pthread_attr_t, Start, *mut c_void) -> c_int;
    // SAFETY: the type is that of the manual, and the pointers are the caller's.
    unsafe {
        let create: Create = original(c"pthread_create");
        if OWN.get().is_none() {
            return create(handle, attributes, start, argument);
        }
        let (id, thread) = (NEXT_ID.fetch_add(1, SeqCst) as usize, Thread::new());
        let boxed = Box::into_raw(Box::new((id, thread.turn.clone(), start, argument)));
        assert_eq!(create(handle, attributes, start_in_turn, boxed.cast()), 0, "no thread can be started");
        THREADS.lock().insert(id, Thread { handle: *handle, ..thread });
        0
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_join(handle: pthread_t, result: *mut *mut c_void) -> c_int {
    if let Some(own) = OWN.get().filter(|_| THREADS.lock().values().any(|thread| thread.handle == handle)) {
        wait(own, Wait { on: Awaited::Exit(handle), deadline_ns: u64::MAX });
    }
    // SAFETY: the type is that of the manual, and the arguments are the caller's.
    unsafe { original::<unsafe extern "C" fn(pthread_t, *mut *mut c_void) -> c_int>(c"pthread_join")(handle, result) }
}

/// Rust's locks wait through this function. Linux passes its variable arguments like fixed ones.
#[unsafe(no_mangle)]
unsafe extern "C" fn syscall(number: c_long, a: usize, b: usize, c: usize, d: usize, e: usize, f: usize) -> c_long {
    // The library that makes keys and signatures asks for random bytes in this way.
    if number == libc::SYS_getrandom && OWN.get().is_some() {
        // SAFETY: the arguments are the caller's.
        return unsafe { getrandom(a as *mut _, b, c as _) } as c_long;
    }
    let Some(own) = OWN.get().filter(|_| number == libc::SYS_futex) else {
        // SAFETY: the arguments are the caller's.
        return unsafe {
            original::<unsafe extern "C" fn(c_long, ...) -> c_long>(c"syscall")(number, a, b, c, d, e, f)
        };
    };
    // SAFETY: a futex call has the address of a word, and a wait also has the address of a timeout or null.
    let (word, timeout) =
        (|| unsafe { AtomicU32::from_ptr(a as *mut u32) }, || unsafe { (d as *const timespec).as_ref() });
    let deadline_ns = match b as c_int & !libc::FUTEX_PRIVATE_FLAG {
        libc::FUTEX_WAKE => return wake(Awaited::Futex(a), c as u32 as usize) as c_long,
        libc::FUTEX_WAIT => timeout().map(|after| NOW_NS.load(SeqCst).saturating_add(nanos(after))),
        libc::FUTEX_WAIT_BITSET => timeout().map(|at| nanos(at).saturating_sub(UPTIME.as_nanos() as u64)),
        other => panic!("the futex operation {other} is not simulated"),
    };
    let error = match word().load(SeqCst) == c as u32 {
        false => libc::EAGAIN,
        true if wait(own, Wait { on: Awaited::Futex(a), deadline_ns: deadline_ns.unwrap_or(u64::MAX) }) => {
            libc::ETIMEDOUT
        }
        true => return 0,
    };
    // SAFETY: each thread has its own `errno`.
    unsafe { *libc::__errno_location() = error };
    -1
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_nanosleep(
    clock: clockid_t,
    flags: c_int,
    time: *const timespec,
    left: *mut timespec,
) -> c_int {
    type Sleep = unsafe extern "C" fn(clockid_t, c_int, *const timespec, *mut timespec) -> c_int;
    let Some(own) = OWN.get() else {
        // SAFETY: The C function gets the arguments that its caller has given.
        return unsafe { original::<Sleep>(c"clock_nanosleep")(clock, flags, time, left) };
    };
    assert_eq!(flags, 0, "only relative sleeps are simulated");
    if own != MAIN {
        // SAFETY: the pointer is the caller's.
        let after = nanos(unsafe { &*time });
        wait(own, Wait { on: Awaited::Time, deadline_ns: NOW_NS.load(SeqCst) + after });
    }
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn nanosleep(time: *const timespec, left: *mut timespec) -> c_int {
    // SAFETY: the pointers are the caller's.
    let error = unsafe { clock_nanosleep(libc::CLOCK_MONOTONIC, 0, time, left) };
    // SAFETY: each thread has its own `errno`.
    unsafe { *libc::__errno_location() = error };
    -c_int::from(error != 0)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
    if RANDOM.get().is_none() {
        // SAFETY: the type is that of the manual, and the pointer is the caller's.
        return unsafe {
            original::<unsafe extern "C" fn(clockid_t, *mut timespec) -> c_int>(c"clock_gettime")(clock, time)
        };
    }
    let now = now() + if clock == libc::CLOCK_REALTIME { Duration::from_secs(EPOCH_SECONDS) } else { UPTIME };
    // SAFETY: the pointer is the caller's.
    unsafe { time.write(timespec { tv_sec: now.as_secs() as _, tv_nsec: now.subsec_nanos().into() }) };
    0
}

/// This seeds the hash maps, tokio's `select!` and openraft's timeouts.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(bytes: *mut u8, len: usize, _flags: c_uint) -> isize {
    // The default of `Random` would call this function again.
    let random = RANDOM.get().cloned().unwrap_or_else(|| {
        let mut seed = [0; 8];
        rustix::rand::getrandom(&mut seed, rustix::rand::GetRandomFlags::empty()).unwrap();
        Random::seeded(u64::from_ne_bytes(seed))
    });
    // SAFETY: the caller has room for `len` bytes.
    (0..len).for_each(|place| unsafe { bytes.add(place).write(random.u64() as u8) });
    len as isize
}
