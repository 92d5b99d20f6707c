//! Operators that start, update and terminate children during all faults, and the check that exactly their commands took effect.
//!
//! Each child gets its commands from one operator, one after the other, alternately on a node and through a client.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use haulout::{
    BoxError, Child, ChildContext, ChildSpec, Client, ClientError, DurabilityError, StartError, Supervisor,
    TerminateError, UpdateError,
};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::service::{Query, ask};

/// Up to 10 commands a second for each node.
const PAUSE: Duration = Duration::from_millis(100);
/// Ends an operator after ten minutes at the earliest if nobody stops it.
const CUSTOMERS_MAX: usize = 3_000;

/// A child that only exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Customer {
    revision: u32,
}

impl Child for Customer {
    const KIND: &'static str = "customer";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        ctx.stopping().await;
        Ok(())
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Change {
    Start(Customer),
    Update(Customer),
    Terminate,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Command {
    id: String,
    change: Change,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    Acknowledged,
    NotApplied(String),
    InDoubt(String),
    /// An error that contradicts an earlier acknowledgement, or that no fault explains.
    Wrong(String),
}

impl From<DurabilityError> for Outcome {
    fn from(error: DurabilityError) -> Outcome {
        match error {
            DurabilityError::NotApplied(why) => Outcome::NotApplied(why.to_string()),
            DurabilityError::NotDurable(why) => Outcome::InDoubt(why.to_string()),
        }
    }
}

impl Command {
    fn spec(&self, customer: Customer) -> ChildSpec {
        ChildSpec::new(&*self.id, &customer).expect("a spec")
    }

    pub(crate) async fn on_node(&self, supervisor: &Supervisor) -> Outcome {
        let result = match self.change {
            Change::Start(new) => supervisor.start_child(self.spec(new)).await.map(drop).map_err(|error| match error {
                StartError::Store(error) => error.into(),
                StartError::Unavailable(why) => Outcome::InDoubt(why.to_string()),
                error => Outcome::Wrong(error.to_string()),
            }),
            Change::Update(new) => supervisor.update_child(self.spec(new)).await.map_err(|error| match error {
                UpdateError::Store(error) => error.into(),
                UpdateError::Unavailable(why) => Outcome::InDoubt(why.to_string()),
                error => Outcome::Wrong(error.to_string()),
            }),
            Change::Terminate => supervisor.terminate_child(&*self.id).await.map_err(|error| match error {
                TerminateError::Store(error) => error.into(),
                TerminateError::Unavailable(why) => Outcome::InDoubt(why.to_string()),
                error => Outcome::Wrong(error.to_string()),
            }),
        };
        result.err().unwrap_or(Outcome::Acknowledged)
    }

    async fn through_client(&self, client: &Client) -> Outcome {
        let result = match self.change {
            Change::Start(new) => client.start_child(self.spec(new)).await.map(drop),
            Change::Update(new) => client.update_child(self.spec(new)).await,
            Change::Terminate => client.terminate_child(&*self.id).await,
        };
        match (result, self.change) {
            (Ok(()), _) => Outcome::Acknowledged,
            (Err(ClientError::Refused(why)), _) => Outcome::NotApplied(why.to_string()),
            (Err(error @ (ClientError::NoNode(_) | ClientError::Unanswered | ClientError::NotDurable(_))), _)
            // The client repeats a request whose answer is lost.
            | (Err(error @ ClientError::NotFound), Change::Terminate) => Outcome::InDoubt(error.to_string()),
            (Err(error), _) => Outcome::Wrong(error.to_string()),
        }
    }
}

type History = Vec<(Change, Outcome)>;

/// Returns the states in which a child may be after these commands.
fn possible_states(history: &History) -> Vec<Option<Customer>> {
    let mut states = vec![None];
    for (change, outcome) in history {
        let new = match change {
            Change::Start(customer) | Change::Update(customer) => Some(*customer),
            Change::Terminate => None,
        };
        match outcome {
            Outcome::Acknowledged => states = vec![new],
            Outcome::InDoubt(_) => states.push(new),
            Outcome::NotApplied(_) => {}
            Outcome::Wrong(_) => return Vec::new(),
        }
    }
    states
}

#[derive(Default)]
pub(crate) struct Commands {
    tasks: JoinSet<()>,
    histories: Arc<Mutex<BTreeMap<String, History>>>,
}

impl Commands {
    /// Gives commands to one node, until the sender of `lifetime` is dropped.
    pub(crate) fn start(&mut self, node: &str, control: SocketAddr, client: &Client, lifetime: &watch::Receiver<()>) {
        let node = node.to_owned();
        let client = client.clone();
        let lifetime = lifetime.clone();
        let histories = self.histories.clone();
        let all =
            [Change::Start(Customer { revision: 1 }), Change::Update(Customer { revision: 2 }), Change::Terminate];
        self.tasks.spawn(async move {
            for number in (0..CUSTOMERS_MAX).take_while(|_| lifetime.has_changed().is_ok()) {
                for (step, change) in all.into_iter().enumerate().take(1 + number % 3) {
                    let command = Command { id: format!("customer-{node}-{number}"), change };
                    let outcome = if (number + step) % 2 == 0 {
                        command.through_client(&client).await
                    } else {
                        let answer = ask(control, &Query::Execute(command.clone())).await;
                        answer.unwrap_or_else(|error| Outcome::InDoubt(error.to_string()))
                    };
                    histories.lock().unwrap().entry(command.id).or_default().push((change, outcome.clone()));
                    sleep(PAUSE).await;
                    if outcome != Outcome::Acknowledged {
                        break;
                    }
                }
            }
        });
    }

    fn count(&self, is_counted: impl Fn(&Outcome) -> bool) -> usize {
        self.histories.lock().unwrap().values().flatten().filter(|(_, outcome)| is_counted(outcome)).count()
    }

    pub(crate) fn acknowledged(&self) -> usize {
        self.count(|outcome| *outcome == Outcome::Acknowledged)
    }

    pub(crate) fn not_applied(&self) -> usize {
        self.count(|outcome| matches!(outcome, Outcome::NotApplied(_)))
    }

    /// Waits for the operators, whose lifetimes must have ended.
    pub(crate) async fn finish(&mut self) {
        std::mem::take(&mut self.tasks).join_all().await;
    }

    /// Checks the children that a node lists against the outcomes of all commands.
    pub(crate) fn audit(&self, listed: Vec<(String, Customer)>) {
        let mut listed = BTreeMap::from_iter(listed);
        for (id, history) in self.histories.lock().unwrap().iter() {
            let state = listed.remove(id);
            assert!(possible_states(history).contains(&state), "{id} is {state:?} after {history:?}");
        }
        assert!(listed.is_empty(), "nobody started these children: {listed:?}");
    }

    pub(crate) fn summary(&self) -> String {
        let in_doubt = self.count(|outcome| matches!(outcome, Outcome::InDoubt(_)));
        format!("{} acknowledged, {in_doubt} in doubt, {} not applied", self.acknowledged(), self.not_applied())
    }
}
