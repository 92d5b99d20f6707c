//! `console`.

use std::net::{Ipv4Addr, Ipv6Addr};

use haulout::{Client, Store};
use haulout_console::{Console, Scopes, Token};
use serde_json::json;
use tokio::net::TcpListener;

use crate::arguments;
use crate::clients::ScopeSearch;
use crate::context::Context;
use crate::failure::{Exit, Failure, Result};

/// Does not wait for the database, because the console is needed most in an outage.
fn open(context: &Context, database: arguments::Database) -> Result<Store> {
    Ok(crate::database::existing(context, database)?.connect_lazy()?)
}

pub(super) async fn serve(context: &Context, arguments: arguments::Console) -> Result {
    // As PID 1 of a container, it would otherwise ignore SIGTERM.
    let shutdown = haulout::shutdown_signal()?;
    tokio::select! {
        () = shutdown => Ok(Exit::Fine),
        result = listen_and_serve(context, arguments) => result,
    }
}

async fn listen_and_serve(
    context: &Context,
    arguments::Console { listen, allow_changes, allow_host, trust_user_header, show_state, database }: arguments::Console,
) -> Result {
    let cannot_listen = |error| {
        Failure::usage(format_args!("cannot listen on {listen}: {error}; choose another address with --listen"))
    };
    let listener = TcpListener::bind(listen).await.map_err(cannot_listen)?;
    let mut addr = listener.local_addr().map_err(cannot_listen)?;

    let new_token = || Token::random().map_err(Failure::usage);
    let read = new_token()?;
    let change = if allow_changes { Some(new_token()?) } else { None };

    let mut console = Console::new(read.clone());
    if let Some(token) = &change {
        console = console.allow_changes(token.clone());
    }
    for host in allow_host {
        console = console.allow_host(host);
    }
    if let Some(header) = trust_user_header {
        console = console.trust_user_header(header);
    }
    let clients = context.clients("console").await?;
    for client in &clients {
        console = console.scope(client.clone());
    }
    // The variables alone are not enough: a console that shares the service's environment must not expose its data unasked.
    if show_state || database.store.is_some() {
        match open(context, database) {
            Ok(store) => console = console.store(store, context.config()?.cluster),
            Err(Failure(_, why)) => context.out.note(format_args!("saved states and messages are not shown: {why}")),
        }
    }

    if addr.ip().is_unspecified() {
        addr.set_ip(if addr.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() });
    }
    let url = |token: &Token| format!("http://{addr}/#token={}", token.expose());
    let read = url(&read);
    let change = change.as_ref().map(url);
    if context.out.is_json {
        context.out.json(&json!({"url": read, "url_for_changes": change}))?;
    } else {
        context.out.unwrapped(format_args!("Read-only: {read}"))?;
        if let Some(url) = &change {
            context.out.unwrapped(format_args!("With changes: {url}"))?;
        }
    }
    let scopes = console.scopes();
    let service = console.router().into_make_service_with_connect_info::<std::net::SocketAddr>();
    tokio::select! {
        result = axum::serve(listener, service) => result.map_err(cannot_listen)?,
        () = follow_scopes(context, clients, &scopes) => {}
    }
    Ok(Exit::Fine)
}

/// Gives the console new scopes, and new clients for lost ones. It asks the cluster only while a browser shows the page, and never ends.
async fn follow_scopes(context: &Context, clients: Vec<Client>, scopes: &Scopes) {
    let mut search = ScopeSearch::new(context, "console", clients);
    loop {
        scopes.viewed().await;
        for client in search.next().await {
            scopes.put(client.into());
        }
    }
}
