//! Counts the cases that each invariant judged and excused. An invariant that excuses everything also passes, and only these counts
//! reveal it.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::AddAssign;

use super::{ALL, JUDGED};

/// The occasions on which one invariant could have been violated, such as a takeover, a restart, or a child at the end of a run.
///
/// Each invariant defines its own cases, so the counts of different invariants are not comparable. A scope in which the invariant was
/// violated adds nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cases {
    /// No excuse applied: wrong behaviour would have failed the run.
    pub judged: u64,
    /// An excuse applied, such as a fault nearby, whether or not the behaviour was wrong.
    pub excused: u64,
    /// The check reached one of its own limits before it had a result.
    pub undecided: u64,
}

impl Cases {
    pub(crate) fn judged(count: usize) -> Self {
        Cases { judged: count as u64, ..Cases::default() }
    }

    pub(crate) fn excused(count: usize) -> Self {
        Cases { excused: count as u64, ..Cases::default() }
    }

    /// Counts one case, and returns whether it has to be judged.
    pub(crate) fn judges(&mut self, is_excused: bool) -> bool {
        if is_excused {
            self.excused += 1;
        } else {
            self.judged += 1;
        }
        !is_excused
    }
}

impl AddAssign for Cases {
    fn add_assign(&mut self, other: Cases) {
        self.judged += other.judged;
        self.excused += other.excused;
        self.undecided += other.undecided;
    }
}

/// The [`Cases`] of every invariant, for one run or many. It is displayed as a table.
///
/// ```
/// use haulout_sim::{Scenario, Settings, run_with_cases};
///
/// let (ran, cases) = run_with_cases(&Scenario::new(1), Settings::default());
/// ran.assert_passed();
/// assert!(cases.of("members-agree").judged > 0);
/// // This scenario has no children.
/// assert!(cases.never_judged().contains(&"epochs-rise"));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CaseCounts(BTreeMap<&'static str, Cases>);

impl CaseCounts {
    /// Returns the cases of the invariant with this name. All counts are zero for an unknown name.
    pub fn of(&self, invariant: &str) -> Cases {
        self.0.get(invariant).copied().unwrap_or_default()
    }

    /// Returns every invariant of [`ALL`] and [`JUDGED`] with its cases, in that order.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, Cases)> {
        let names = ALL.iter().map(|invariant| invariant.name).chain(JUDGED.iter().map(|judged| judged.name));
        names.map(|name| (name, self.of(name)))
    }

    /// Returns the names of the invariants that judged no case.
    pub fn never_judged(&self) -> Vec<&'static str> {
        self.iter().filter(|(_, cases)| cases.judged == 0).map(|(name, _)| name).collect()
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &CaseCounts) {
        for (name, cases) in &other.0 {
            self.note(name, *cases);
        }
    }

    pub(crate) fn note(&mut self, invariant: &'static str, cases: Cases) {
        *self.0.entry(invariant).or_default() += cases;
    }
}

impl fmt::Display for CaseCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:<30} {:>10} {:>10} {:>10}", "cases", "judged", "excused", "undecided")?;
        for (name, Cases { judged, excused, undecided }) in self.iter() {
            write!(f, "\n  {name:<28} {judged:>10} {excused:>10} {undecided:>10}")?;
        }
        Ok(())
    }
}
