//! The loads that children report, averaged and summed for one node.
//!
//! The caller of the state machine samples each run and passes on one [`LoadReport`], so the protocol loop has no work for each child.

use std::time::Duration;

use super::sort::sort_by;
use crate::spec::ChildId;

/// How often the load of each run is sampled.
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// The number of samples in the short and in the long average: a minute, and ten.
const SHORT_SAMPLES: u8 = 12;
const LONG_SAMPLES: u8 = 120;
/// How many periods are remembered, and how many samples each has. A burst of up to 30 s touches only two.
const PERIODS: usize = 5;
const PERIOD_SAMPLES: u8 = 6;
/// How many children a report names.
const NAMED_MAX: usize = 1_024;

/// The recent load of one run.
#[derive(Clone, Copy, Debug, Default)]
pub struct LoadAverage {
    short: f64,
    long: f64,
    samples: u8,
    /// The means of the last periods, the latest first.
    periods: [f32; PERIODS],
    /// The sum and the number of the samples since the last period ended.
    open_sum: f64,
    open_samples: u8,
}

impl LoadAverage {
    /// Adds a sample. The first ones weigh more, so that a run which has just moved here counts with its full load.
    pub fn add(&mut self, sample: f64) {
        self.samples = LONG_SAMPLES.min(self.samples + 1);
        self.short += (sample - self.short) / f64::from(self.samples.min(SHORT_SAMPLES));
        self.long += (sample - self.long) / f64::from(self.samples);

        self.open_sum += sample;
        self.open_samples += 1;
        if self.open_samples == PERIOD_SAMPLES {
            self.periods.rotate_right(1);
            self.periods[0] = (self.open_sum / f64::from(PERIOD_SAMPLES)) as f32;
            self.open_sum = 0.0;
            self.open_samples = 0;
        }
    }

    /// Returns the load without its bursts, which no move could follow.
    ///
    /// The second lowest period ignores bursts, and follows a lasting rise in two minutes. But it would miss a load that consists mostly of
    /// bursts, so the long average counts as far as it is well above that period. The short average limits the long one after a lasting
    /// fall.
    fn steady(&self) -> f64 {
        let mut periods = self.periods;
        sort_by(&mut periods, f32::total_cmp);
        let base = f64::from(periods[1]);
        base.max(self.short.min(self.long) - 2.0 * base)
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
    cutoff: f64,
}

impl LoadReport {
    /// Adds a run.
    pub fn add(&mut self, id: &ChildId, average: LoadAverage) {
        let load = average.steady();
        self.total += load;
        if load > self.cutoff {
            let is_established = average.samples >= SHORT_SAMPLES;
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
