//! The entry point and shutdown of a multi-process benchmark.

use std::process::ExitCode;

use haulout::BoxError;

/// Runs the future on a new runtime and prints its error.
pub(crate) fn run(work: impl Future<Output = Result<(), BoxError>>) -> ExitCode {
    let result = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => {
            let result = runtime.block_on(work);
            // A pending read of stdin must not delay the exit.
            runtime.shutdown_background();
            result
        }
        Err(error) => Err(error.into()),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs a measurement until Ctrl-C. Dropping the measurement kills its processes.
pub(crate) async fn unless_interrupted(
    measurement: impl Future<Output = Result<(), BoxError>>,
) -> Result<(), BoxError> {
    tokio::select! {
        result = measurement => result,
        _ = tokio::signal::ctrl_c() => Err("interrupted: killing all processes".into()),
    }
}
