//! The job that loads stored queues is woken when it can find them.

use std::{
    pin::pin,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    task::{Wake, Waker},
};

use tidemark_wire::queue_admin::TOPICS;

use super::*;
use crate::metadata::ConfigOwner;

/// A job on another thread that runs at the very moment when it is woken.
struct Job {
    partitions: Arc<Partitions>,
    has_found_queue: AtomicBool,
}

impl Wake for Job {
    fn wake(self: Arc<Self>) {
        self.has_found_queue.store(self.partitions.unloaded_queues().is_some(), Relaxed);
    }
}

#[tokio::test]
async fn a_new_queue_is_there_when_its_job_wakes() {
    let queue = MetadataRecord::OwnerConfig {
        owner: ConfigOwner::Group("q".to_owned()),
        key: TOPICS.to_owned(),
        value: Some("t".to_owned()),
    };
    let topic = create(ID, "t");
    for [earlier, later] in [[&topic[..], std::slice::from_ref(&queue)], [std::slice::from_ref(&queue), &topic[..]]] {
        let mut fixture = Fixture::new();
        fixture.apply(earlier);
        let job = Arc::new(Job { partitions: Arc::new(fixture.partitions), has_found_queue: false.into() });
        let mut woken = pin!(job.partitions.queue_configured().notified());
        assert!(woken.as_mut().poll(&mut Context::from_waker(&Waker::from(job.clone()))).is_pending());
        let mut image = fixture.image.clone();
        later.iter().for_each(|record| image.apply(record));
        job.partitions.apply(&fixture.image, &image);
        assert!(job.has_found_queue.load(Relaxed));
    }
}
