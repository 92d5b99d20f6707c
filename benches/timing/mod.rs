//! Times a piece of work and prints the result.
#![allow(clippy::disallowed_methods, reason = "a benchmark reads the clock")]

use std::hint::black_box;
use std::time::{Duration, Instant};

/// The minimum duration of a sample, so that reading the clock does not distort it.
const SAMPLE_MIN: Duration = Duration::from_micros(200);

/// Prints the column headings for [`time`].
pub(crate) fn print_header() {
    println!("{:<40} {:>10} {:>10} {:>10}", "", "fastest", "median", "slowest");
}

/// Repeats the work, each time with a new input, and prints the time per iteration in the fastest, median and slowest sample. Creating
/// inputs and dropping outputs is not timed.
pub(crate) fn time<I, O>(name: &str, samples: usize, mut input: impl FnMut() -> I, mut work: impl FnMut(I) -> O) {
    let mut sample = |times: u32| {
        let inputs: Vec<I> = (0..times).map(|_| input()).collect();
        let mut outputs = Vec::with_capacity(inputs.len());
        let began = Instant::now();
        for input in inputs {
            outputs.push(black_box(work(black_box(input))));
        }
        began.elapsed() / times
    };
    // The first iteration warms up and determines the number of iterations per sample.
    let once = sample(1).max(Duration::from_nanos(1));
    let times = SAMPLE_MIN.as_nanos().div_ceil(once.as_nanos()) as u32;
    let mut took: Vec<Duration> = (0..samples).map(|_| sample(times)).collect();
    took.sort_unstable();
    let [fastest, median, slowest] = [took[0], took[samples / 2], took[samples - 1]].map(|took| format!("{took:.2?}"));
    println!("{name:<40} {fastest:>10} {median:>10} {slowest:>10}");
}
