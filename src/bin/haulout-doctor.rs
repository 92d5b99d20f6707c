//! Checks whether the nodes of a configuration can reach each other.

fn main() -> std::process::ExitCode {
    haulout::doctor::program::main(&std::env::args().skip(1).collect::<Vec<_>>())
}
