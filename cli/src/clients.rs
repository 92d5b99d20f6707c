//! Connects a command to the scopes that its arguments choose.

use std::time::Duration;

use haulout::{AdminError, Client, Config};

use crate::context::Context;
use crate::discovery::reach;
use crate::failure::{Failure, Result};

/// Each search for new scopes opens a connection and asks every node.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(3);

#[allow(clippy::disallowed_methods, reason = "it only names the operator in the nodes' logs")]
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns the name under which the nodes log this program's commands.
fn operator(tool: &str) -> String {
    let user = variable("SUDO_USER").or_else(|| variable("USER")).or_else(|| variable("USERNAME"));
    let host = variable("HOSTNAME").or_else(|| std::fs::read_to_string("/proc/sys/kernel/hostname").ok());
    format!("{}@{} ({tool})", user.as_deref().unwrap_or("somebody"), host.as_deref().map_or("somewhere", str::trim))
}

impl Context {
    /// Connects to the scope that `--scope` names, or else to all.
    pub(crate) async fn clients(&self, tool: &str) -> Result<Vec<Client>> {
        if let Some(scope) = self.scope() {
            return Ok(vec![self.client_of(scope, tool).await?]);
        }
        let (scopes, config) = reach(self, Client::scopes).await?;
        let mut clients = Vec::new();
        for scope in scopes {
            clients.push(Client::connect_as_operator(config.clone(), scope, &operator(tool)).await?);
        }
        Ok(clients)
    }

    /// Lists the scopes. It first tries the configuration that worked last time, which may save a login to the database.
    async fn scopes_again(&self, working: Option<Config>) -> Result<(Vec<String>, Config)> {
        if let Some(config) = working
            && let Ok(scopes) = Client::scopes(config.clone()).await
        {
            return Ok((scopes, config));
        }
        reach(self, Client::scopes).await
    }

    /// Connects to the scope that `--scope` names, or else to the only one.
    pub(crate) async fn client(&self) -> Result<Client> {
        if let Some(scope) = self.scope() {
            return self.client_of(scope, "command line").await;
        }
        let (scopes, config) = reach(self, Client::scopes).await?;
        Ok(Client::connect_as_operator(config, only(scopes)?, &operator("command line")).await?)
    }

    async fn client_of(&self, scope: &str, tool: &str) -> Result<Client> {
        let name = operator(tool);
        let (client, _) = reach(self, |config| Client::connect_as_operator(config, scope, &name)).await?;
        Ok(client)
    }
}

/// Finds new scopes for a command that keeps running, and the members of scopes whose clients have lost all nodes that they know.
pub(crate) struct ScopeSearch<'a> {
    context: &'a Context,
    tool: &'a str,
    clients: Vec<Client>,
    /// The configuration that has worked last time.
    working: Option<Config>,
}

impl<'a> ScopeSearch<'a> {
    pub(crate) fn new(context: &'a Context, tool: &'a str, clients: Vec<Client>) -> Self {
        ScopeSearch { context, tool, clients, working: None }
    }

    /// Searches once, after a pause. Each client that it returns is for a new scope, or replaces the client of its scope.
    pub(crate) async fn next(&mut self) -> Vec<Client> {
        tokio::time::sleep(DISCOVERY_INTERVAL).await;
        // The clients of the known scopes report an outage.
        let Ok((mut scopes, config)) = self.context.scopes_again(self.working.take()).await else { return Vec::new() };
        scopes.retain(|scope| self.context.scope().is_none_or(|chosen| chosen == scope));
        let mut found = Vec::new();
        for scope in scopes {
            if !self.is_connected(&scope).await
                && let Ok(client) = Client::connect_as_operator(config.clone(), &scope, &operator(self.tool)).await
            {
                self.clients.retain(|known| known.scope() != scope);
                self.clients.push(client.clone());
                found.push(client);
            }
        }
        self.working = Some(config);
        found
    }

    async fn is_connected(&self, scope: &str) -> bool {
        let Some(client) = self.clients.iter().find(|client| client.scope() == scope) else { return false };
        !matches!(client.members().await, Err(AdminError::NoNode(_)))
    }
}

/// Returns the only scope, or asks for a choice.
pub(crate) fn only(mut scopes: Vec<String>) -> Result<String> {
    match scopes.pop() {
        Some(scope) if scopes.is_empty() => Ok(scope),
        Some(last) => Err(Failure::usage(format_args!("choose a scope with --scope: {} or {last}", scopes.join(", ")))),
        None => Err(Failure::usage("there is no scope")),
    }
}
