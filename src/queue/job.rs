//! Runs the command of `tidemark queue work` for one record.

use std::{
    ffi::{OsStr, OsString},
    io,
    os::unix::ffi::OsStrExt,
    process::{ExitStatus, Stdio},
};

use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    process::{Pid, Signal, kill_process_group},
};
use tidemark_client::queue::QueueRecord;
use tokio::{
    io::AsyncWriteExt,
    process::{Child, Command},
};

/// Linux refuses to start a program with a much longer variable.
const KEY_BYTES_MAX: usize = 32 << 10;

/// A running command. If it is dropped before its end, it is killed with all that it has started.
pub(super) struct Job(Child);

impl Job {
    pub fn start(words: &[OsString], job: &QueueRecord, keeps_stdout_free: bool) -> io::Result<Self> {
        let mut command = Command::new(&words[0]);
        // In a process group of its own, the command can finish after Ctrl-C.
        command
            .args(&words[1..])
            .process_group(0)
            .stdin(Stdio::piped())
            .env("JOB_TOPIC", &*job.topic)
            .env_remove("JOB_KEY");
        let numbers = [
            ("JOB_PARTITION", job.partition.into()),
            ("JOB_OFFSET", job.record.offset),
            ("JOB_ATTEMPT", job.delivery_count.into()),
        ];
        command.envs(numbers.map(|(name, number)| (name, number.to_string())));
        let key = job.record.key.as_deref().filter(|key| key.len() <= KEY_BYTES_MAX && !key.contains(&0));
        command.envs(key.map(|key| ("JOB_KEY", OsStr::from_bytes(key))));
        if keeps_stdout_free {
            command.stdout(io::stderr());
        }
        command.spawn().map(Self)
    }

    pub async fn finish(mut self, value: &[u8]) -> io::Result<ExitStatus> {
        let stdin = self.0.stdin.take();
        let write = async {
            if let Some(mut stdin) = stdin {
                // A command need not read its input.
                let _ = stdin.write_all(value).await;
            }
            std::future::pending().await
        };
        tokio::select! {
            status = self.0.wait() => status,
            never = write => never,
        }
    }
}

/// Whether the reader of stdout or stderr has gone, so that every command which prints would fail.
pub(super) fn is_output_closed() -> bool {
    let (out, err) = (io::stdout(), io::stderr());
    poll(
        &mut [PollFd::new(&out, PollFlags::empty()), PollFd::new(&err, PollFlags::empty())],
        Some(&Timespec::default()),
    )
    .is_ok_and(|broken| broken > 0)
}

impl Drop for Job {
    fn drop(&mut self) {
        if let Some(group) = self.0.id().and_then(|id| Pid::from_raw(id as i32)) {
            // The group may just have ended.
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}
