//! A mutation test: the planted bug of the coordinators must make an existing test fail.

use crate::os::planted::Bug;

#[test]
#[ignore = "it changes the whole process: .ci/long"]
// The commit succeeds although the disk has failed.
#[should_panic(expected = "Ok([(\"t\", [(0, Ok(()))])])")]
fn an_offset_that_is_not_committed_is_found() {
    Bug::OffsetNotCommitted.plant();
    super::recovery::a_failed_disk_refuses_and_forgets_nothing();
}
