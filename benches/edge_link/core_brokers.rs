//! A core of three processes, and what it uses.

use std::{thread::sleep, time::Duration};

use harness::{Broker, BrokerOptions, StartingBroker, free_address, voters};
use tempfile::TempDir;

use crate::rig::{Failure, Options, cpu_s, status_mb};

/// Idle Raft groups are unloaded within this time.
const SETTLED_AFTER: Duration = Duration::from_secs(45);

pub struct Core {
    pub brokers: Vec<Broker>,
    members: [BrokerOptions; 3],
    _home: TempDir,
}

impl Core {
    pub fn start(options: &Options) -> Result<Self, Failure> {
        let (home, voters) = (tempfile::tempdir()?, voters([(); 3].map(|()| free_address())));
        let members = [1, 2, 3].map(|id| {
            let member = BrokerOptions::new(&options.program).member(id, &voters).listen(free_address()).http();
            member.data(home.path().join(id.to_string())).set("tidemark.edge.listener", &free_address().to_string())
        });
        let mut core = Self { brokers: Vec::new(), members, _home: home };
        core.restart().map(|()| core)
    }

    /// Kills the brokers that still run, and waits until new ones listen.
    pub fn restart(&mut self) -> Result<(), Failure> {
        self.brokers.clear();
        let starting = self.members.clone().map(BrokerOptions::begin);
        self.brokers = starting.into_iter().map(StartingBroker::listening).collect::<Result<_, _>>()?;
        Ok(())
    }

    fn pids(&self) -> Vec<u32> {
        self.brokers.iter().map(Broker::id).collect()
    }

    /// Describes what the brokers have used since their start.
    pub fn usage(&self) -> Result<String, Failure> {
        let (seconds, peak) = (cpu_s(&self.pids())?, status_mb(&self.pids(), "VmHWM")?);
        Ok(format!("{seconds:.0} CPU s in all three; up to {peak:.0} MB in one"))
    }

    pub fn print_idle(&self, options: &Options) -> Result<(), Failure> {
        sleep(SETTLED_AFTER);
        let (pids, before) = (self.pids(), cpu_s(&self.pids())?);
        sleep(Duration::from_secs(options.seconds));
        let (share, mb) =
            ((cpu_s(&pids)? - before) * 100.0 / 3.0 / options.seconds as f64, status_mb(&pids, "RssAnon")?);
        let files = std::fs::read_dir(format!("/proc/{}/fd", pids[0]))?.count();
        println!("| an idle broker | {share:.1} % of a core | {mb:.0} MB of RssAnon; {files} open files |");
        Ok(())
    }
}
