//! Injects the same faults into real processes and into the simulator, and compares the results.
//!
//! `cargo test -p haulout-sim --test faults -- --run` runs each scenario in `scenarios/` on simulated nodes and on processes of the example
//! service. Each process has its own host: a network namespace with its own address, connected to a bridge. The guarantees are checked
//! against the monitors' own journals. The README next to this file describes what is measured and how to add a fault.

#[allow(dead_code, reason = "shared with the example, which uses more of it")]
#[path = "../../../examples/service_monitor/clock.rs"]
mod clock;
#[path = "../../../examples/service_monitor/control.rs"]
mod control;
#[allow(dead_code, reason = "its tests run with the example")]
#[path = "../../../examples/service_monitor/journal.rs"]
mod journal;
#[path = "../../../examples/service_monitor/node.rs"]
mod node;
#[allow(dead_code, reason = "shared with the example, which uses more of it")]
#[path = "../../../examples/service_monitor/process.rs"]
mod process;
#[cfg(target_os = "linux")]
mod suite;

#[cfg(target_os = "linux")]
fn main() -> std::process::ExitCode {
    suite::main()
}

#[cfg(not(target_os = "linux"))]
fn main() {
    println!("skipped: this suite needs Linux network namespaces");
}
