//! Determines the available memory from the machine's size and any cgroup limit, and gives unused memory back.

use std::{
    path::Path,
    sync::Once,
    time::{Duration, Instant},
};

use tidemark_system::memory::{Limit, is_scarce};

/// The shortest pause between two attempts to give memory back, and the pause as a multiple of the last attempt.
const RELEASE: (Duration, u32) = (Duration::from_secs(5), 1000);
const RELEASE_WHILE_SCARCE: (Duration, u32) = (Duration::from_secs(1), 50);
/// An attempt also seems long if the thread has waited for a core.
const RELEASE_PAUSE_MAX: Duration = Duration::from_secs(20);

/// The mount point of the cgroup file system.
const CGROUPS: &str = "/sys/fs/cgroup";

/// The memory available to this process.
#[allow(unsafe_code, reason = "no safe wrapper offers this call")]
pub fn total_bytes() -> u64 {
    // SAFETY: the call takes no pointer.
    let pages = unsafe { libc::sysconf(libc::_SC_PHYS_PAGES) };
    // A 32-bit process cannot address all the memory of a large machine.
    let machine = pages.unsigned_abs() as usize;
    let machine = machine.saturating_mul(rustix::param::page_size()).min(usize::MAX / 2) as u64;
    let own = read("/proc/self/cgroup".as_ref()).unwrap_or_default();
    limits(&own, Path::new(CGROUPS)).fold(machine, u64::min)
}

/// The resident memory of this process, if the system reports it.
pub fn resident_bytes() -> Option<u64> {
    super::platform::resident_bytes()
}

/// Sets the limit of the process, and has the allocator give back what is no longer used.
#[doc(hidden)]
#[allow(clippy::disallowed_methods, reason = "the heap belongs to the process, and not to a broker or a simulation")]
pub fn keep_within(limit: Limit) {
    static RELEASING: Once = Once::new();
    limit.apply();
    fit_allocator(limit);
    RELEASING.call_once(|| {
        let release = || {
            loop {
                let began = Instant::now();
                super::buffers::release();
                release_unused();
                let (pause, time_share) = if is_scarce() { RELEASE_WHILE_SCARCE } else { RELEASE };
                std::thread::sleep(pause.max(began.elapsed() * time_share).min(RELEASE_PAUSE_MAX));
            }
        };
        if let Err(error) = std::thread::Builder::new().name("memory".to_owned()).spawn(release) {
            tracing::warn!(%error, "the broker cannot start the thread that gives unused memory back");
        }
    });
}

/// Has large blocks mapped one by one, so that they go back when they are freed. Left alone, glibc raises that size to the
/// largest block that it has seen. It keeps twice as much at the end of each arena, so a small limit also gets fewer arenas.
#[allow(unsafe_code, reason = "no safe wrapper offers this call")]
#[cfg_attr(not(target_env = "gnu"), allow(unused_variables, reason = "other allocators give large blocks back"))]
fn fit_allocator(Limit(bytes): Limit) {
    #[cfg(target_env = "gnu")]
    // SAFETY: the calls take no pointer, and lock the main arena.
    unsafe {
        let block_bytes = (bytes / 256).clamp(256 << 10, 2 << 20) as libc::c_int;
        libc::mallopt(libc::M_MMAP_THRESHOLD, block_bytes);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 2 * block_bytes);
        if bytes <= 2 << 30 {
            libc::mallopt(libc::M_ARENA_MAX, (bytes >> 28).max(2) as libc::c_int);
        }
    }
}

/// Returns free pages from the middle of the heap to the system, which glibc does not do by itself.
#[allow(unsafe_code, reason = "no safe wrapper offers this call")]
pub(crate) fn release_unused() {
    #[cfg(target_env = "gnu")]
    // SAFETY: the call takes no pointer, and locks each arena while it works on it.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Returns the memory limits of the process's cgroup and its ancestors, in both versions of cgroups.
fn limits(own: &str, cgroups: &Path) -> impl Iterator<Item = u64> {
    let group = own.lines().find_map(|line| line.strip_prefix("0::/")).unwrap_or_default();
    let group_v1 = own.lines().find_map(|line| line.split_once(":memory:/")).unwrap_or_default().1;
    let groups = Path::new(group).ancestors().map(|group| cgroups.join(group));
    let files = groups.flat_map(|group| ["memory.max", "memory.high"].map(|file| group.join(file)));
    let files_v1 =
        Path::new(group_v1).ancestors().map(|group| cgroups.join("memory").join(group).join("memory.limit_in_bytes"));
    // Without a limit, the file holds `max`, which does not parse, or in version 1 a number above the machine's memory.
    files.chain(files_v1).filter_map(|file| read(&file)?.trim().parse().ok()).collect::<Vec<u64>>().into_iter()
}

#[allow(clippy::disallowed_methods, reason = "the kernel's files, not the broker's data")]
fn read(file: &Path) -> Option<String> {
    String::from_utf8(std::fs::read(file).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[allow(clippy::disallowed_methods, reason = "a file of the test's own")]
    fn the_lowest_cgroup_limit_applies() {
        let dir = tempfile::tempdir().unwrap();
        let put = |group: &str, file: &str, text: &str| {
            std::fs::create_dir_all(dir.path().join(group)).unwrap();
            std::fs::write(dir.path().join(group).join(file), text).unwrap();
        };
        put("system.slice/tidemark.service", "memory.max", "max\n");
        put("system.slice", "memory.max", "536870912\n");
        let found = |own: &str| limits(own, dir.path()).collect::<Vec<_>>();
        assert_eq!(found("0::/system.slice/tidemark.service\n"), [536_870_912]);
        assert!(found("0::/\n").is_empty() && found("").is_empty());
        put("memory", "memory.limit_in_bytes", "9223372036854771712\n");
        put(".", "memory.max", "1000");
        assert_eq!(found("4:memory:/x\n0::/\n"), [1000, 9_223_372_036_854_771_712]);
        put("memory/x", "memory.limit_in_bytes", "2000");
        put(".", "memory.high", "900");
        assert_eq!(found("4:memory:/x\n0::/\n")[..3], [1000, 900, 2000]);
        assert!(total_bytes() > 1 << 20);
    }
}
