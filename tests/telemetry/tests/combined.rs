//! The metrics of a node and of an OpenMetrics library are one valid scrape.

use haulout::{BoxError, Config, Node};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;

/// Puts a node's metrics before the text of another library, so that `# EOF` stays last.
pub async fn with_haulout(node: &haulout::Node, own: &str) -> Result<String, haulout::BoxError> {
    Ok(node.prometheus_text().await? + own)
}

#[test]
fn the_page_shows_this_code() {
    let code = include_str!("combined.rs").split("\n\n").nth(2).unwrap();
    assert!(code.contains("fn with_haulout") && include_str!("../../../docs/monitoring.md").contains(code));
}

/// In OpenMetrics, Prometheus refuses empty lines, other comments, and anything after `# EOF`.
#[tokio::test]
async fn both_texts_come_before_the_only_eof() -> Result<(), BoxError> {
    let (mut registry, mut own) = (Registry::default(), String::new());
    registry.register("orders", "Orders taken", Counter::<u64>::default());
    prometheus_client::encoding::text::encode(&mut own, &registry)?;
    let node = Node::builder(Config::default()).start().await?;
    let _supervisor = node.scope("scope").join().await?;

    let text = with_haulout(&node, &own).await?;
    let body = text.strip_suffix("\norders_total 0\n# EOF\n").ok_or(text.clone())?;
    assert!(body.contains("\nhaulout_scope_members{"));
    for line in body.lines() {
        assert!(["# HELP ", "# TYPE ", "haulout_"].iter().any(|start| line.starts_with(start)), "{line:?}");
    }
    Ok(())
}
