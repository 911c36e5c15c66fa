//! A mirror that logs in to a secured target.

use harness::{Process, until, wait::TIMEOUT};

use super::fixture::{SecureBroker, Workspace};
use crate::program;

#[test]
fn a_mirror_names_each_missing_permission_and_continues_once_it_is_granted() {
    let (core, edge) = (SecureBroker::start(""), program::broker().start());
    Workspace::new().run_with_input(&format!("produce a -b {}", edge.kafka()), "21.5\n").success();
    core.add_user("plant", "a long enough password");
    let target = format!("--to {} --to-config plant.properties", core.address("SASL_SSL"));
    let flow = format!("--from {} {target} --topics a --prefix plant.", edge.kafka());
    let mirror = Process::start(core.workspace.command(&format!("mirror run {flow}")));
    for (missing, grant) in [
        ("needs Create, Read and Write on topic __mirror_state", "create,read,write __mirror_state"),
        ("needs Create and Alter on topic plant.a", "create,alter,describe-configs,alter-configs plant. --prefix"),
        ("needs Write on topic plant.a", "write,read plant. --prefix"),
    ] {
        mirror.await_line(TIMEOUT, |line| line.contains(missing).then_some(())).expect(missing);
        core.run(&format!("acl allow plant {grant}")).success();
    }
    until("the record is copied", || core.run("consume plant.a").success() == "21.5\n");
    assert_eq!(mirror.printed().matches("needs Create, Read and Write").count(), 1, "{}", mirror.printed());
    assert!(core.run(&format!("mirror verify {flow}")).success().starts_with("equal: 1 offsets"));
    until("the mirror reports its new state", || {
        core.run(&format!("mirror status {target}")).success().contains("mirroring")
    });
    core.run(&format!("mirror promote plant.a --now {target}")).success();
}
