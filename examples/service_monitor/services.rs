//! The services to monitor: either read from a file, or built-in listeners.

use std::collections::BTreeSet;
use std::path::Path;

use haulout::{BoxError, HostPort};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

/// The size limit of a file with services. It is enough for hundreds of thousands.
const FILE_MIB_MAX: u64 = 16;

/// A TCP service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Service {
    /// The id of its monitor.
    pub(crate) id: String,
    /// `host:port`.
    pub(crate) target: String,
}

/// Reads one `host:port` per line; `#` begins a comment.
pub(crate) fn from_file(path: &Path) -> Result<Vec<Service>, BoxError> {
    let text = haulout::text_file::read(path, FILE_MIB_MAX).map_err(|error| format!("{} {error}", path.display()))?;
    parse(&text).map_err(|error| format!("{}: {error}", path.display()).into())
}

fn parse(text: &str) -> Result<Vec<Service>, String> {
    let mut seen = BTreeSet::new();
    let mut services = Vec::new();
    let mut wrong = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let target = line.split('#').next().unwrap_or_default().trim();
        if target.is_empty() {
            continue;
        }
        let number = index + 1;
        match target.parse::<HostPort>().map(|target| target.to_string()) {
            Err(error) => wrong.push(format!("line {number}: {error}")),
            Ok(target) if seen.contains(&target) => wrong.push(format!("line {number}: {target} is listed twice")),
            Ok(target) => {
                seen.insert(target.clone());
                services.push(Service { id: target.clone(), target });
            }
        }
    }

    if !wrong.is_empty() {
        return Err(wrong.join("; "));
    }
    if services.is_empty() {
        return Err("the file lists no services".into());
    }
    Ok(services)
}

/// The built-in listeners. Dropping it closes them.
pub(crate) struct OwnServices {
    _listeners: JoinSet<()>,
}

/// Opens `count` listeners on loopback that send a greeting to each client.
pub(crate) async fn own(count: usize) -> Result<(Vec<Service>, OwnServices), BoxError> {
    let mut listeners = JoinSet::new();
    let mut services = Vec::new();
    for number in 1..=count {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
        services.push(Service { id: format!("service-{number:02}"), target: listener.local_addr()?.to_string() });
        listeners.spawn(greet(listener));
    }
    Ok((services, OwnServices { _listeners: listeners }))
}

async fn greet(listener: TcpListener) {
    while let Ok((mut stream, _)) = listener.accept().await {
        // A client that disconnects early only misses the greeting.
        let _ = stream.write_all(b"hello\r\n").await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_may_hold_comments_and_blank_lines() -> Result<(), String> {
        let services = parse("# mail\nmail.example:25\n\n  [::1]:80 # web\n")?;
        let targets: Vec<_> = services.iter().map(|service| service.target.as_str()).collect();
        assert_eq!(targets, ["mail.example:25", "[::1]:80"]);
        Ok(())
    }

    #[test]
    fn errors_in_a_file_are_reported_with_their_line() {
        for (text, reason) in [
            ("", "the file lists no services"),
            ("a:1\nb", "line 2: \"b\" has no port: write b:port"),
            ("a:0", "line 1: \"a:0\" has \"0\" for a port: write a number from 1 to 65535"),
            (":80", "line 1: \":80\" has no host: write host:port"),
            ("a:1\na:1", "line 2: a:1 is listed twice"),
        ] {
            assert_eq!(parse(text), Err(reason.into()));
        }
    }
}
