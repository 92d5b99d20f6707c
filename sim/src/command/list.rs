//! `list`: the available scenarios, faults, invariants and rules.

use std::fs;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use comfy_table::{Table, presets};
use haulout::proto::{Rule, Site};
use haulout_sim::invariants;
use haulout_sim::scenario::{faults, faults::Family};

use super::Wrong;
use super::args::read;

/// The arguments of `list`.
#[derive(Args)]
pub(crate) struct List {
    /// What to list.
    what: What,
    /// The directory of scenario files.
    #[arg(long, default_value = "sim/scenarios")]
    dir: PathBuf,
}

#[derive(Clone, Copy, ValueEnum)]
enum What {
    /// Scenario files, with their descriptions.
    Scenarios,
    /// The faults of random scenarios, and what their numbers mean.
    Faults,
    /// The invariants that every run is checked against.
    Invariants,
    /// The protocol rules that can be disabled, and what each protects: safety, progress or speed.
    Rules,
}

impl List {
    pub(crate) fn execute(&self) -> Result<u8, Wrong> {
        match self.what {
            What::Scenarios => self.scenarios()?,
            What::Faults => println!("{}", fault_table()),
            What::Invariants => {
                let print = |name, family, class, statement| println!("{name} ({family}, {class})\n    {statement}");
                for invariant in invariants::ALL {
                    print(invariant.name, invariant.family, invariant.class, invariant.statement);
                }
                for judged in invariants::JUDGED {
                    print(judged.name, judged.family, judged.class, judged.statement);
                }
            }
            What::Rules => {
                for rule in Rule::ALL {
                    let protects = rule.item("Protects").unwrap_or_default();
                    println!("{:<22}  {} ({protects})", format!("{rule:?}"), rule.statement());
                }
            }
        }
        Ok(0)
    }

    fn scenarios(&self) -> Result<(), Wrong> {
        let entries = fs::read_dir(&self.dir).map_err(|error| format!("can't read {}: {error}", self.dir.display()))?;
        let mut files: Vec<PathBuf> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
        files.retain(|file| file.extension().is_some_and(|extension| extension == "toml"));
        files.sort();
        for file in files {
            let scenario = read(&file)?;
            println!("{}\n    {}", file.display(), scenario.about.trim().replace('\n', "\n    "));
        }
        Ok(())
    }
}

fn family(family: Family) -> String {
    format!("{family:?}").to_lowercase()
}

/// Returns a row for each fault and each fault site, with its name, family, unit and description.
fn fault_table() -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    for fault in faults::ALL.iter().chain(faults::OF_STORE) {
        table.add_row([fault.name, &family(fault.family), fault.unit(), fault.about]);
    }
    for site in Site::ALL {
        table.add_row([&site.to_string(), &family(Family::Site), Family::Site.unit(), site.statement()]);
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.trim_fmt()
}
