//! Determines the available memory at startup from the machine's size and any cgroup limit.

use std::path::Path;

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

/// Returns free pages from the middle of the heap to the system, which glibc does not do by itself.
#[allow(unsafe_code, reason = "no safe wrapper offers this call")]
pub(crate) fn release_unused() {
    #[cfg(target_env = "gnu")]
    // SAFETY: the call takes no pointer, and locks each arena while it works on it.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Returns the memory limits of the process's cgroup and its ancestors (cgroup v2), and of a container (cgroup v1).
fn limits(own: &str, cgroups: &Path) -> impl Iterator<Item = u64> {
    let group = own.lines().find_map(|line| line.strip_prefix("0::/")).unwrap_or_default();
    let groups = Path::new(group).ancestors().map(|group| cgroups.join(group).join("memory.max"));
    let container = cgroups.join("memory/memory.limit_in_bytes");
    // Without a limit, the file holds `max`, which does not parse, or in version 1 a number above the machine's memory.
    groups.chain([container]).filter_map(|file| read(&file)?.trim().parse().ok()).collect::<Vec<u64>>().into_iter()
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
        assert!(total_bytes() > 1 << 20);
    }
}
