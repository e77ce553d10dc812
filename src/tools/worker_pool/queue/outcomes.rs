//! Looks up the results of single jobs.

use std::collections::BTreeMap;

use super::error::Error;
use super::records::{QueuedJob, RESULT, Record};
use super::scan::for_each_record;
use super::server::Queue;

/// The number, the round and the fingerprint of a job. Records of older workers have no fingerprint.
type Key = (u64, u64, Option<u64>);

/// For each run that has been read, the position of the first result of each job, and whether it is a success.
#[derive(Default)]
pub(super) struct Outcomes(BTreeMap<String, BTreeMap<Key, (u64, bool)>>);

impl Outcomes {
    /// Returns `None` if the job has no result.
    pub(super) async fn is_success(&mut self, queue: &Queue, job: &QueuedJob) -> Result<Option<bool>, Error> {
        if !self.0.contains_key(&job.run) {
            let mut results = BTreeMap::new();
            let note_first = |record: Record| {
                let outcome = (results.len() as u64, record.body["status"] == "ok");
                results.entry((record.number, record.round, record.fingerprint)).or_insert(outcome);
            };
            for_each_record(queue, &job.run, RESULT, note_first).await?;
            self.0.insert(job.run.clone(), results);
        }
        let result = |fingerprint| self.0[&job.run].get(&(job.number, job.round, fingerprint));
        Ok([Some(job.fingerprint()), None].into_iter().filter_map(result).min().map(|(_, is_ok)| *is_ok))
    }
}
