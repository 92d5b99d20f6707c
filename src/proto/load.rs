//! The loads that children report, averaged and summed for one node.
//!
//! The caller of the state machine samples each run and passes on one [`LoadReport`], so the protocol loop has no work for each child.

use std::time::Duration;

use crate::base::sort::sort_by;
use crate::spec::ChildId;

/// How often the load of each run is sampled.
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// The number of samples in the average, which cover a minute.
const SAMPLES: usize = 12;
/// How many children a report names.
pub(crate) const NAMED_MAX: usize = 1_024;

/// The mean load of one run in the last minute.
#[derive(Clone, Copy, Debug, Default)]
pub struct LoadAverage {
    /// The latest first.
    samples: [f32; SAMPLES],
    count: u8,
}

impl LoadAverage {
    /// Adds a sample.
    pub fn add(&mut self, sample: f64) {
        self.samples.rotate_right(1);
        self.samples[0] = sample as f32;
        if !self.is_full() {
            self.count += 1;
        }
    }

    fn is_full(&self) -> bool {
        usize::from(self.count) == SAMPLES
    }

    /// Only the samples so far count, so a run that has just moved here has its full load at once.
    fn mean(&self) -> f64 {
        let sum: f64 = self.samples.iter().copied().map(f64::from).sum();
        sum / f64::from(self.count.max(1))
    }
}

/// One child in a [`LoadReport`].
#[derive(Clone, Debug, PartialEq)]
pub struct LoadedChild {
    /// The child.
    pub id: ChildId,
    /// Its load.
    pub load: f64,
    /// Whether its run has been sampled for long enough to base a move on that.
    pub is_established: bool,
}

/// The loads of the runs of one scope on one node.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LoadReport {
    /// Their sum.
    pub total: f64,
    /// The heaviest children. After [`finish`](Self::finish) they are in descending order.
    pub heaviest: Vec<LoadedChild>,
    /// A child with this load or less is not among the heaviest.
    pub(crate) cutoff: f64,
}

impl LoadReport {
    /// Adds a run.
    pub fn add(&mut self, id: &ChildId, average: LoadAverage) {
        let load = average.mean();
        self.total += load;
        if load > self.cutoff {
            let is_established = average.is_full();
            self.heaviest.push(LoadedChild { id: id.clone(), load, is_established });
        }
        if self.heaviest.len() >= 2 * NAMED_MAX {
            self.finish();
        }
    }

    /// Sorts the heaviest children, and drops the others.
    pub fn finish(&mut self) {
        sort_by(&mut self.heaviest, |a, b| b.load.total_cmp(&a.load));
        if let Some(first_dropped) = self.heaviest.get(NAMED_MAX) {
            self.cutoff = first_dropped.load;
        }
        self.heaviest.truncate(NAMED_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: a report sums all runs and names the heaviest. Method: 5,000 runs whose loads are their numbers, in a mixed order.
    #[test]
    fn a_report_has_the_sum_and_the_heaviest() {
        let mut report = LoadReport::default();
        for number in (0..5_000_u32).map(|number| number * 7 % 5_000) {
            let mut average = LoadAverage::default();
            average.add(f64::from(number));
            report.add(&ChildId::new(number.to_string()).unwrap(), average);
        }
        report.finish();
        assert_eq!(report.total, 12_497_500.0);
        assert!(report.heaviest.iter().map(|child| child.load).eq((3_976..5_000).rev().map(f64::from)));
    }
}
