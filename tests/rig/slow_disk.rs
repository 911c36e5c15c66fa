//! Delays the syncs of a running process with strace. The fault is unavailable without strace.

use std::{
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};

/// The timeout for strace to attach.
const HOLD_LIMIT: Duration = Duration::from_secs(10);
const SYNCS: &str = "fsync,fdatasync,sync_file_range,syncfs,msync";

/// Delays a process's syncs until it is dropped.
#[derive(Debug)]
pub struct SlowDisk {
    strace: Child,
}

impl SlowDisk {
    /// Delays every later sync of a process by `delay_ms`. Returns `None` if strace cannot attach.
    pub fn hold(pid: u32, delay_ms: u64) -> Option<Self> {
        Self::delaying(SYNCS, pid, delay_ms)
    }

    /// Like [`Self::hold`], and delays the writes to the page cache too, as a device does that hangs.
    pub fn hold_with_writes(pid: u32, delay_ms: u64) -> Option<Self> {
        Self::delaying(&format!("{SYNCS},pwrite64,pwritev,ftruncate"), pid, delay_ms)
    }

    fn delaying(calls: &str, pid: u32, delay_ms: u64) -> Option<Self> {
        let mut command = Command::new("strace");
        command.args(["-f", "-q", "-o", "/dev/null", "-e", &format!("trace={calls}")]);
        command.args(["-e", &format!("inject={calls}:delay_enter={}", delay_ms * 1000)]);
        command.args(["-p", &pid.to_string()]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut slow = Self { strace: command.spawn().ok()? };
        let end = Instant::now() + HOLD_LIMIT;
        while !is_held(pid) {
            if !matches!(slow.strace.try_wait(), Ok(None)) || Instant::now() > end {
                return None;
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        Some(slow)
    }
}

fn is_held(pid: u32) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    status.lines().any(|line| line.starts_with("TracerPid:") && !line.ends_with("\t0"))
}

impl Drop for SlowDisk {
    fn drop(&mut self) {
        // Use SIGTERM, so that strace detaches first.
        let runs = matches!(self.strace.try_wait(), Ok(None));
        if let Some(pid) = Pid::from_raw(self.strace.id().cast_signed()).filter(|_| runs) {
            let _ = kill_process(pid, Signal::TERM);
        }
        let _ = self.strace.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How long a process takes for one sync, again and again; `dd` syncs once at its end.
    fn sync_takes(dir: &std::path::Path) -> Duration {
        let script =
            "while read line; do dd if=/dev/zero of=f bs=1 count=1 conv=fdatasync status=none; echo done; done";
        let mut command = Command::new("sh");
        command.args(["-c", script]).current_dir(dir).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let slow = SlowDisk::hold(child.id(), 400).unwrap();
        let mut input = child.stdin.take().unwrap();
        let mut output = std::io::BufReader::new(child.stdout.take().unwrap());
        let began = Instant::now();
        std::io::Write::write_all(&mut input, b"go\n").unwrap();
        std::io::BufRead::read_line(&mut output, &mut String::new()).unwrap();
        let took = began.elapsed();
        drop((slow, input));
        assert!(child.wait().unwrap().success(), "the process outlives its slow disk");
        took
    }

    #[test]
    #[ignore = "needs root to trace"]
    fn as_root_a_sync_is_held_back() {
        let dir = tempfile::tempdir().unwrap();
        assert!(sync_takes(dir.path()) >= Duration::from_millis(400));
    }
}
