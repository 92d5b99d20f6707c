//! What all services do when they run as a client, and not as a node.

use std::fs::read_to_string;

use haulout::{BoxError, Client};
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::serving::{SCOPE, answer};

/// Prints `ready`, or the reason why no node accepts the client. Then answers requests until stdin ends.
pub(crate) async fn run(
    config: &str,
    serve: impl AsyncFn(&Client, &[&str]) -> Result<String, BoxError>,
) -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_ansi(false).with_writer(std::io::stderr).init();
    let config = toml::from_str(&read_to_string(config)?)?;
    let client = match Client::connect(config, SCOPE).await {
        Ok(client) => client,
        Err(error) => {
            println!("not connected: {error}");
            return Err(error.into());
        }
    };
    println!("ready");
    let mut requests = BufReader::new(tokio::io::stdin()).lines();
    while let Some(request) = requests.next_line().await? {
        let words: Vec<&str> = request.split(' ').collect();
        answer(serve(&client, &words).await);
    }
    Ok(())
}
