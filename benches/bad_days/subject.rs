//! What a comparison judges.

use clap::ValueEnum;

use crate::service::Variant;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Subject {
    /// This build against that of `--previous`.
    Release,
    Shedding,
    Quarantine,
    Reserves,
    Balancing,
}

impl Subject {
    /// Returns the service without it, and with it.
    pub(crate) fn variants(self) -> (Variant, Variant) {
        match self {
            Subject::Release => (Variant::Default, Variant::Default),
            Subject::Shedding => (Variant::NoShedding, Variant::Default),
            Subject::Quarantine => (Variant::NoQuarantine, Variant::Default),
            Subject::Reserves => (Variant::NoReserves, Variant::Default),
            Subject::Balancing => (Variant::Default, Variant::Balanced),
        }
    }
}
