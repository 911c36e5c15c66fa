//! Crashes at every step of a compaction. The next startup must complete it or roll it back.

use super::*;

/// Writes and syncs batches with few keys and some tombstones. Returns the model and the log end.
fn synced(disk: &SimDisk) -> (Story, super::super::super::LogEnd) {
    disk.create_dir_all(Path::new(DIR)).unwrap();
    let mut story = Story::new(Arc::new(disk.clone()));
    for round in 0..50_u8 {
        let value = (round % 5 != 0).then_some(round);
        let producer = i64::from(round % 3);
        story.send(&ModelBatch {
            records: vec![(round % 7, value, 0), (7, Some(round), 3)],
            codec: round % 5,
            producer,
        });
    }
    let capture = story.log.capture().unwrap();
    capture.sync().unwrap();
    disk.sync_dir(Path::new("/data")).unwrap();
    disk.sync_dir(Path::new("/")).unwrap();
    (story, capture.end)
}

#[test]
#[ignore = "it takes long: .ci/run suites"]
fn a_crash_at_any_step_leaves_a_log_that_is_complete() {
    let (mut steps, mut ended, mut undone) = (0, 0, 0);
    for step in 1.. {
        let disk = SimDisk::new();
        let (mut story, end) = synced(&disk);
        let before = disk.steps();
        disk.crash_at(before + step);
        let done = compact(&mut story.log, &config(5), story.now_ms, LARGE_MAP);
        let frames_from = story.log.segments.len();
        for seed in 0..6 {
            let left = if seed == 0 { disk.process_killed() } else { disk.power_cut(step * 100 + seed) };
            let opened =
                Log::open(Arc::new(left.clone()), Path::new(DIR), identity(), log_config(), Extent::Checkpoint(&end));
            let (log, report) = opened.unwrap_or_else(|error| panic!("step {step} seed {seed}: {error}"));
            assert_eq!(report.truncated_bytes, 0, "step {step} seed {seed}");
            assert_eq!(log.quarantined(), [], "step {step} seed {seed}");
            assert_eq!((log.next_index(), log.log_end_offset()), (end.next_index, end.next_offset));
            let mut again = Story {
                disk: Arc::new(left),
                log,
                model: story.model.clone(),
                sequences: BTreeMap::new(),
                now_ms: story.now_ms,
            };
            again.check();
            if again.log.compacted_count() > 0 {
                ended += 1
            } else {
                undone += 1
            }
            compact(&mut again.log, &config(5), again.now_ms, LARGE_MAP).unwrap();
            again.check();
            again.check_clean();
        }
        assert!(frames_from > 0);
        if done.is_ok() {
            steps = step;
            break;
        }
    }
    assert!(steps > 20 && ended > 20 && undone > 20, "{steps} steps, {ended} ended, {undone} undone");
}

#[test]
fn recovery_completes_a_swap_after_a_second_crash() {
    for step in 1..40 {
        let disk = SimDisk::new();
        let (story, end) = synced(&disk);
        let plan = story.log.plan_compaction(&config(5), settled(&story.log), story.now_ms).unwrap().unwrap();
        let mut pass = Pass::begin(&plan, LARGE_MAP, &Random::os(), &mut |_| true).unwrap();
        pass.next_cleaned(&mut |_| true).unwrap().unwrap().stage().unwrap();
        let disk = disk.power_cut(step);
        disk.crash_at(disk.steps() + step);
        let open = |disk: &SimDisk| {
            let extent = Extent::Checkpoint(&end);
            Log::open(Arc::new(disk.clone()), Path::new(DIR), identity(), log_config(), extent)
        };
        let first = open(&disk).map(drop);
        let again = disk.power_cut(step * 7);
        let (log, _) = open(&again).unwrap_or_else(|error| panic!("step {step}: {error}"));
        assert!(log.compacted_count() > 0 && log.quarantined().is_empty(), "step {step}");
        let story = Story { disk: Arc::new(again), log, ..story };
        story.check();
        if first.is_ok() {
            return;
        }
    }
    panic!("the startup never completed");
}
