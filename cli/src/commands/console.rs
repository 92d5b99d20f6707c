//! `console`.

use std::net::{Ipv4Addr, Ipv6Addr};

use haulout::Store;
use haulout_console::{Console, Token};
use serde_json::json;
use tokio::net::TcpListener;

use crate::arguments;
use crate::context::Context;
use crate::failure::{Exit, Failure, Result};

/// Does not wait for the database, because the console is needed most in an outage.
fn open(context: &Context, database: arguments::Database) -> Result<Store> {
    Ok(super::store::existing(context, database)?.connect_lazy()?)
}

pub(super) async fn serve(
    context: &Context,
    arguments::Console { listen, allow_changes, allow_host, show_state, database }: arguments::Console,
) -> Result {
    let cannot_listen = |error| {
        Failure::usage(format_args!("cannot listen on {listen}: {error}; choose another address with --listen"))
    };
    let listener = TcpListener::bind(listen).await.map_err(cannot_listen)?;
    let mut addr = listener.local_addr().map_err(cannot_listen)?;
    let token_if = |is_needed: bool| is_needed.then(Token::random).transpose().map_err(Failure::usage);
    // A host name means that a proxy brings others here.
    let is_private = addr.ip().to_canonical().is_loopback() && allow_host.is_empty();
    let read = token_if(!is_private)?;
    let change = token_if(allow_changes)?;

    let mut console = read.clone().map_or_else(Console::on_loopback, Console::new);
    console = change.iter().cloned().fold(console, Console::allow_changes);
    console = allow_host.into_iter().fold(console, Console::allow_host);
    console = context.clients("console").await?.into_iter().fold(console, Console::scope);
    // The variables alone are not enough: a console that shares the service's environment must not expose its data unasked.
    if show_state || database.store.is_some() {
        match open(context, database) {
            Ok(store) => console = console.store(store, context.config()?.cluster),
            Err(Failure(_, why)) => crate::output::warn(&format!("saved states and messages are not shown: {why}")),
        }
    }

    if addr.ip().is_unspecified() {
        addr.set_ip(if addr.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() });
    }
    let url = |token: Option<&Token>| {
        format!("http://{addr}/{}", token.map_or(String::new(), |it| format!("#token={}", it.expose())))
    };
    let read = url(read.as_ref());
    let change = change.as_ref().map(|token| url(Some(token)));
    if context.out.is_json {
        context.out.json(&json!({"url": read, "url_for_changes": change}))?;
    } else {
        context.out.unwrapped(format_args!("Read-only: {read}"))?;
        change.iter().try_for_each(|url| context.out.unwrapped(format_args!("With changes: {url}")))?;
    }
    axum::serve(listener, console.router()).await.map_err(cannot_listen)?;
    Ok(Exit::Fine)
}
