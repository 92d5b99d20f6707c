//! `console`.

use std::net::{Ipv4Addr, Ipv6Addr};

use haulout_console::{Console, Token};
use serde_json::json;
use tokio::net::TcpListener;

use crate::arguments;
use crate::context::Context;
use crate::failure::{Exit, Failure, Result};

pub(super) async fn serve(
    context: &Context,
    arguments::Console { listen, allow_changes, allow_host }: arguments::Console,
) -> Result {
    let cannot_listen = |error| {
        Failure::usage(format_args!("cannot listen on {listen}: {error}; choose another address with --listen"))
    };
    let listener = TcpListener::bind(listen).await.map_err(cannot_listen)?;
    let mut addr = listener.local_addr().map_err(cannot_listen)?;
    let token_if = |is_needed: bool| is_needed.then(Token::random).transpose().map_err(Failure::usage);
    // A host name means that a proxy brings others here.
    let is_private = addr.ip().to_canonical().is_loopback() && allow_host.is_empty();
    let (read, change) = (token_if(!is_private)?, token_if(allow_changes)?);

    let mut console = read.clone().map_or_else(Console::on_loopback, Console::new);
    console = change.iter().cloned().fold(console, Console::allow_changes);
    console = allow_host.into_iter().fold(console, Console::allow_host);
    console = context.clients("console").await?.into_iter().fold(console, Console::scope);

    if addr.ip().is_unspecified() {
        addr.set_ip(if addr.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() });
    }
    let url = |token: Option<&Token>| {
        format!("http://{addr}/{}", token.map_or(String::new(), |it| format!("#token={}", it.expose())))
    };
    let (read, change) = (url(read.as_ref()), change.as_ref().map(|token| url(Some(token))));
    if context.out.is_json {
        context.out.json(&json!({"url": read, "url_for_changes": change}))?;
    } else {
        context.out.unwrapped(format_args!("Read-only: {read}"))?;
        change.iter().try_for_each(|url| context.out.unwrapped(format_args!("With changes: {url}")))?;
    }
    axum::serve(listener, console.router()).await.map_err(cannot_listen)?;
    Ok(Exit::Fine)
}
