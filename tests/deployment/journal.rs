//! The output of jobs, and the checks of it.
//!
//! All pods append to one file. The kernel orders their lines, so no clocks need to be compared.

use std::collections::BTreeMap;
use std::fs::{File, read_to_string};
use std::io::Write;
use std::path::PathBuf;

#[derive(Debug)]
pub(crate) struct Journal(pub(crate) PathBuf);

/// Where each job runs.
pub(crate) type Places = BTreeMap<String, Vec<String>>;

impl Journal {
    pub(crate) fn open(&self) -> File {
        File::options().append(true).create(true).open(&self.0).expect("the journal can be opened")
    }

    /// Records that a pod and its jobs are gone.
    pub(crate) fn killed(&self, pod: &str) {
        writeln!(self.open(), "{pod} is killed").expect("the journal can be written");
    }

    /// Returns where jobs run now, and each case where one began while it ran elsewhere.
    pub(crate) fn read(&self) -> (Places, Vec<String>) {
        check(&read_to_string(&self.0).unwrap_or_default())
    }

    /// Returns for each job the counts that its actor has replied with, in order.
    pub(crate) fn counts(&self) -> BTreeMap<String, Vec<u64>> {
        let mut counts = BTreeMap::<_, Vec<_>>::new();
        for line in read_to_string(&self.0).unwrap_or_default().lines() {
            if let ["times", count, "run", "has", job] = Vec::from_iter(line.split(' ').rev().take(5))[..] {
                counts.entry(job.to_owned()).or_default().push(count.parse().expect("a number"));
            }
        }
        counts
    }

    /// Returns the jobs whose latest run has had no reply yet.
    pub(crate) fn uncounted(&self) -> Vec<String> {
        let text = read_to_string(&self.0).unwrap_or_default();
        let is_uncounted = |job: &String| text.rfind(&format!("{job} has run")) < text.rfind(&format!("{job} begins"));
        self.read().0.into_keys().filter(is_uncounted).collect()
    }
}

fn check(text: &str) -> (Places, Vec<String>) {
    let mut running = Places::new();
    let mut overlaps = Vec::new();
    // The last line may be half written.
    for line in text.split_inclusive('\n').filter(|line| line.ends_with('\n')) {
        // The output of the test harness precedes it on the same line.
        let words: Vec<&str> = line.split_whitespace().rev().take(4).collect();
        match words[..] {
            [pod, "on", "begins", job] => {
                let places = running.entry(job.to_owned()).or_default();
                if !places.is_empty() {
                    overlaps.push(format!("{job} began on {pod} and ran on {places:?}"));
                }
                places.push(pod.to_owned());
            }
            [pod, "on", "ends", job] => running.entry(job.to_owned()).or_default().retain(|place| place != pod),
            ["killed", "is", pod, ..] => {
                for places in running.values_mut() {
                    places.retain(|place| place != pod);
                }
            }
            _ => {}
        }
    }
    running.retain(|_, places| !places.is_empty());
    (running, overlaps)
}

/// Goal: a job that runs twice is detected even if one of the runs ends later, and a job that dies with its pod no longer counts. Method: a
/// journal with both cases.
#[test]
fn the_journal_shows_who_runs_what() {
    let text = "running 1 test\ntest a_pod ... a begins on x\nb begins on x\nb begins on y\n\
        b ends on x\nx is killed\na begins on y\na ends";
    let (running, overlaps) = check(text);
    assert_eq!(running, [("a".into(), vec!["y".into()]), ("b".into(), vec!["y".into()])].into());
    assert_eq!(overlaps, [r#"b began on y and ran on ["x"]"#]);
}
