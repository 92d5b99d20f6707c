//! Injects faults into the nodes, and compares the books with the callers' notes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use haulout::{ChildSpec, ChildState, Config, Node, Profile, Supervisor, Undelivered, Which};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::account::{Account, Statement};
use crate::books::Books;
use crate::callers::{ACCOUNTS, Known, Notes, account, read_notes};
use crate::ports::free_addr;
use crate::process::{Process, SCOPE};
use crate::rng::Rng;
use crate::waiting::{DEADLINE, soon, until};

const NODES: usize = 5;
const STARTED_AT_ONCE: usize = 50;
/// Shorter than failure detection takes.
const SHORT_STOP: Duration = Duration::from_millis(300);

/// The processes, and an observer node that runs no accounts.
struct Bank {
    folder: PathBuf,
    config: Config,
    addrs: Vec<SocketAddr>,
    supervisor: Supervisor,
    processes: BTreeMap<usize, Process>,
    launches: u64,
    began: Instant,
}

impl Bank {
    async fn open() -> Bank {
        let folder = std::env::temp_dir().join(format!("haulout-accounts-{}", std::process::id()));
        std::fs::create_dir_all(folder.join("books")).expect("a folder");
        let addrs: Vec<SocketAddr> = (0..=NODES).map(|_| free_addr()).collect();
        let config = Config {
            profile: Profile::Local,
            seeds: addrs.iter().map(SocketAddr::to_string).collect(),
            ..Config::default()
        };
        let own = Config { name: Some("visitor".into()), bind: addrs[NODES], ..config.clone() };
        let node = Node::builder(own).start().await.expect("a node starts");
        let supervisor = node.scope(SCOPE).join().await.expect("the scope is joined");
        let processes = BTreeMap::new();
        let began = Instant::now();
        let mut bank = Bank { folder, config, addrs, supervisor, processes, launches: 0, began };
        for number in 0..NODES {
            bank.start(number);
        }
        for number in 0..NODES {
            bank.is_in(number).await;
        }
        bank.start_accounts().await;
        bank.say("all accounts run");
        for process in bank.processes.values_mut() {
            process.toggle_callers().await;
        }
        for number in 0..NODES {
            bank.has_accounts(number).await;
        }
        bank
    }

    /// Starts the accounts in batches, each after the previous one runs.
    async fn start_accounts(&self) {
        for numbers in (0..ACCOUNTS).collect::<Vec<_>>().chunks(STARTED_AT_ONCE) {
            let mut starting = JoinSet::new();
            for &number in numbers {
                let new = Account { folder: self.folder.join("books"), books: Books::default() };
                let spec = ChildSpec::new(account(number), &new).expect("a spec");
                starting.spawn(self.supervisor.start_child(spec).running(DEADLINE).into_future());
            }
            for started in starting.join_all().await {
                started.expect("it runs");
            }
        }
    }

    fn say(&self, what: &str) {
        println!("{:6.2} s: {what}", self.began.elapsed().as_secs_f64());
    }

    fn start(&mut self, number: usize) {
        let config = Config { name: Some(name(number)), bind: self.addrs[number], ..self.config.clone() };
        self.processes.insert(number, Process::start(config, self.launches, &self.folder));
        self.launches += 1;
    }

    fn take(&mut self, number: usize) -> Process {
        self.processes.remove(&number).expect("a process")
    }

    async fn is_in(&self, number: usize) {
        let name = name(number);
        let members = self.supervisor.members();
        until(&format!("{name} is a member"), async || {
            let members = members.borrow().clone();
            let is_in = members.iter().any(|member| *member.name == *name && member.settled);
            if is_in { Ok(()) } else { Err(format!("{members:?}")) }
        })
        .await;
    }

    /// Waits until every account runs, and none of them on this node.
    async fn all_run_but_on(&self, number: Option<usize>) {
        let lost = number.map(name);
        until(&format!("all accounts run, and none on {lost:?}"), async || {
            let listed = self.supervisor.which_children(Which::Global).await.expect("the node is there");
            let runs = |child: &&haulout::ChildInfo| {
                child.state == ChildState::Running && child.node.as_deref() != lost.as_deref()
            };
            match listed.iter().filter(runs).count() {
                ACCOUNTS => Ok(()),
                count => Err(format!("{count} of {} do", listed.len())),
            }
        })
        .await;
    }

    async fn has_accounts(&self, number: usize) {
        let name = name(number);
        until(&format!("{name} has accounts and callers"), async || {
            let listed = self.supervisor.which_children(Which::Global).await.expect("the node is there");
            let has_some = listed.iter().any(|child| child.node.as_deref() == Some(&*name));
            let calls = self.processes[&number].calls();
            if has_some && calls { Ok(()) } else { Err(format!("accounts: {has_some}, callers: {calls}")) }
        })
        .await;
    }

    async fn kill(&mut self, number: usize) {
        self.say(&format!("{} is killed", name(number)));
        self.take(number).kill().await;
        self.all_run_but_on(Some(number)).await;
        self.say("its accounts run elsewhere");
    }

    async fn start_again(&mut self, number: usize) {
        self.start(number);
        self.processes.get_mut(&number).expect("it was started").toggle_callers().await;
        self.has_accounts(number).await;
        self.say(&format!("{} has accounts again", name(number)));
    }

    async fn replace(&mut self, number: usize) {
        self.say(&format!("{} leaves", name(number)));
        self.take(number).leave().await;
        self.start_again(number).await;
    }

    /// Kills one process, pauses one until its accounts are taken over, replaces one meanwhile, and briefly pauses one while another is
    /// killed.
    async fn inject_faults(&mut self, rng: &mut Rng) {
        let mut nodes: Vec<usize> = (0..NODES).collect();
        let mut next = || nodes.remove(rng.below(nodes.len()));
        let first = next();
        let second = next();
        let third = next();
        let fourth = next();
        let fifth = next();
        self.kill(first).await;
        self.start_again(first).await;

        self.say(&format!("{} is stopped", name(second)));
        self.processes[&second].pause();
        self.all_run_but_on(Some(second)).await;
        self.replace(third).await;
        self.processes[&second].resume();
        self.say(&format!("{} resumes", name(second)));
        self.has_accounts(second).await;
        self.say(&format!("{} has accounts again", name(second)));

        self.say(&format!("{} is paused briefly", name(fourth)));
        self.processes[&fourth].pause();
        let killed = self.take(fifth);
        killed.kill().await;
        sleep(SHORT_STOP).await;
        self.processes[&fourth].resume();
        self.all_run_but_on(Some(fifth)).await;
        self.start_again(fifth).await;
    }

    /// Stops all callers.
    async fn stop_callers(&mut self) {
        for process in self.processes.values_mut() {
            process.toggle_callers().await;
        }
        until("the callers have stopped", async || {
            match self.processes.values().filter(|process| !process.has_finished()).count() {
                0 => Ok(()),
                count => Err(format!("those of {count} processes have not")),
            }
        })
        .await;
        self.say("the callers have stopped");
    }

    /// Returns the deposits that each account reports. A run that has lost its books may still exist, and refuses the request.
    async fn ask_all(&self) -> BTreeMap<String, Vec<u64>> {
        let mut asking = JoinSet::new();
        for id in (0..ACCOUNTS).map(account) {
            let account = self.supervisor.child(&*id);
            asking.spawn(async move {
                loop {
                    match account.call(Statement).await {
                        Ok(said) => return (id, said),
                        Err(why) => println!("{id} is asked again: {why}"),
                    }
                }
            });
        }
        let said: BTreeMap<String, Vec<u64>> =
            soon("all accounts reply", asking.join_all()).await.into_iter().collect();
        for (id, said) in &said {
            let written = Books::read(&self.folder.join("books").join(id)).expect("it has books").deposits;
            assert_eq!(*said, written, "{id}");
        }
        said
    }
}

fn name(number: usize) -> String {
    format!("p{number}")
}

fn all_notes(folder: &Path, launches: u64) -> Notes {
    let mut notes = Notes::new();
    for launch in 0..launches {
        read_notes(&folder.join(format!("notes-{launch}")), &mut notes);
    }
    notes
}

/// Compares the books with the callers' notes. Returns the count of each outcome.
fn compare(books: &BTreeMap<String, Vec<u64>>, notes: &Notes) -> BTreeMap<String, usize> {
    let mut wrong = Vec::new();
    let mut counts = BTreeMap::new();
    for ((id, number), known) in notes {
        let times = books[id].iter().filter(|other| *other == number).count();
        let is_right = match known.last().expect("it was asked for") {
            Known::Made | Known::Found => times == 1,
            Known::Undelivered(why) => times == 0 && *why != Undelivered::NotFound.to_string(),
            Known::NotFound => times == 0,
            Known::Asked | Known::InDoubt(_) => times <= 1,
        };
        if !is_right {
            wrong.push(format!("{id} has deposit {number} {times} times: {known:?}"));
        }
        for known in known {
            *counts.entry(format!("{known:?}")).or_default() += 1;
        }
    }
    let asked: BTreeSet<u64> = notes.keys().map(|(_, number)| *number).collect();
    let unasked = books.values().flatten().filter(|number| !asked.contains(number)).count();
    assert!(wrong.is_empty() && unasked == 0, "{unasked} deposits that no caller made, and {wrong:#?}");
    counts
}

/// Goal: the balances are correct. Method: processes are killed, paused and replaced while callers on each of them make deposits and record
/// the results. An acknowledged deposit must be in the books once, an undelivered one not at all, and one in doubt at most once. What the
/// account later reports about it must stay true.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn the_books_are_right_whatever_happens_to_the_nodes() {
    let seed = u64::from(std::process::id());
    println!("seed {seed}");
    let mut rng = Rng(seed);
    let mut bank = Bank::open().await;
    bank.inject_faults(&mut rng).await;
    bank.stop_callers().await;
    let books = bank.ask_all().await;
    bank.say("every account was asked");
    let counts = compare(&books, &all_notes(&bank.folder, bank.launches));
    println!("{counts:#?}");
    assert!(counts["Made"] > 1_000, "{counts:?}");
    drop(bank.processes);
    std::fs::remove_dir_all(bank.folder).expect("it can be removed");
}
