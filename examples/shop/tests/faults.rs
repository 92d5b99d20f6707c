//! The shop as three processes on PostgreSQL, through a deploy, `kill -9`, SIGSTOP and a full stop. Run it with `.ci/run shop`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use haulout::{BoxError, Store};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use sqlx::{AssertSqlSafe, Connection, PgConnection};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const DEADLINE: Duration = Duration::from_secs(90);
const CUSTOMERS: usize = 4;
/// What the shop has, and the prices.
const ITEMS: [(&str, i64); 3] = [("tea", 499), ("kettle", 3_495), ("teapot", 1_999)];

fn variable(name: &str) -> String {
    std::env::var_os(name).expect("it is run by .ci/postgres").into_string().unwrap()
}

async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let poll = async {
        while !holds().await {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(DEADLINE, poll).await.unwrap_or_else(|_| panic!("not in time: {what}"));
}

async fn request(addr: SocketAddr, line: &str, form: &str) -> Result<String, BoxError> {
    let (mut socket, mut response) = (TcpStream::connect(addr).await?, String::new());
    let head =
        format!("{line} HTTP/1.0\r\ncontent-type: application/x-www-form-urlencoded\r\ncontent-length: {}", form.len());
    socket.write_all(format!("{head}\r\n\r\n{form}").as_bytes()).await?;
    timeout(Duration::from_secs(7), socket.read_to_string(&mut response)).await??;
    Ok(response)
}

#[derive(Default)]
struct Customers {
    /// The processes to which the load balancer sends requests.
    ready: Vec<SocketAddr>,
    /// The item, its price and the count of each order.
    placed: BTreeMap<String, (&'static str, i64, i64)>,
    /// The responses other than a redirect.
    errors: Vec<String>,
    is_over: bool,
}

/// Places orders, each until that has succeeded twice.
async fn buy(all: Arc<Mutex<Customers>>, customer: usize) {
    for number in (0..240).take_while(|_| !all.lock().unwrap().is_over) {
        let (id, (item, cents), count) =
            (format!("{customer}-{number}"), ITEMS[number % 3], 1 + (number as i64 / 3) % 6);
        let (mut successes, form) = (0, format!("id={id}&item={item}&count={count}"));
        for turn in number.. {
            let ready = all.lock().unwrap().ready.clone();
            match ready.get(turn % ready.len().max(1)).map(|addr| request(*addr, "POST /orders", &form)) {
                Some(request) => match request.await {
                    Ok(response) if response.contains(" 303 ") => successes += 1,
                    response => all.lock().unwrap().errors.extend(response.ok().filter(|it| !it.is_empty())),
                },
                None => assert!(turn < 10_000, "no process has come back"),
            }
            sleep(Duration::from_millis(80)).await;
            if successes == 2 {
                break;
            }
        }
        all.lock().unwrap().placed.insert(id, (item, cents, count));
    }
}

struct Shop {
    url: String,
    /// The oldest first.
    processes: Vec<(Child, SocketAddr)>,
    customers: Arc<Mutex<Customers>>,
}

impl Shop {
    async fn start(&mut self, count: usize) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_shop"));
        // Nodes warn of each such variable that is not a setting.
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("HAULOUT_")) {
            command.env_remove(name);
        }
        command.args(["--listen", "127.0.0.1:0", "--database", &self.url]).stdout(Stdio::piped()).kill_on_drop(true);
        for mut child in Vec::from_iter((0..count).map(|_| command.spawn().unwrap())) {
            let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
            let line = timeout(DEADLINE, lines.next_line()).await.expect("it gets ready").unwrap().expect("it starts");
            let addr = line.split_once("http://").unwrap().1.parse().unwrap();
            self.processes.push((child, addr));
            self.customers.lock().unwrap().ready.push(addr);
        }
    }

    fn signal_oldest(&self, signal: Signal) {
        let (child, addr) = &self.processes[0];
        let ready = &mut self.customers.lock().unwrap().ready;
        if signal == Signal::CONT {
            ready.push(*addr)
        } else {
            ready.retain(|other| other != addr)
        }
        kill_process(Pid::from_raw(child.id().unwrap().cast_signed()).unwrap(), signal).unwrap();
    }

    async fn stop_oldest(&mut self, signal: Signal) {
        self.signal_oldest(signal);
        let status = timeout(DEADLINE, self.processes.remove(0).0.wait()).await.expect("it exits").unwrap();
        assert_eq!(status.success(), signal == Signal::TERM, "{status}");
    }

    async fn sells(&self, after: &str) {
        let placed = || self.customers.lock().unwrap().placed.len();
        let goal = placed() + 25;
        until(&format!("orders are placed after {after}"), async || placed() >= goal).await;
    }

    /// Returns the status, the items and the paid cents of each order on the page, and their sum.
    async fn page(&self, query: &str) -> (BTreeMap<String, (String, String, i64)>, i64) {
        let page = request(self.processes[0].1, &format!("GET /{query}"), "").await.unwrap();
        let cents = |money: &str| money.trim().replace('.', "").parse().unwrap();
        let rows =
            page.lines().filter_map(|line| line.strip_prefix("<tr><td>")).map(|row| Vec::from_iter(row.split("<td>")));
        let rows = rows.map(|cells| (cells[0].into(), (cells[1].into(), cells[2].into(), cents(cells[3]))));
        (rows.collect(), cents(page.split_once("Paid in all:").expect(&page).1))
    }

    async fn check(&self) {
        let (mut database, store) =
            (PgConnection::connect(&self.url).await.unwrap(), Store::connect(&self.url).await.unwrap());
        let mut number =
            async |sql: &str| sqlx::query_scalar::<_, i64>(AssertSqlSafe(sql)).fetch_one(&mut database).await.unwrap();
        let open = "SELECT count(*) + (SELECT count(*) FROM haulout.outside_messages) \
                    + (SELECT count(*) FROM haulout.durable_messages WHERE due >= 0) FROM provider_charges WHERE posted < 2";
        until("all is done", async || number(open).await == 0).await;
        let ((orders, total), placed) = (self.page("").await, self.customers.lock().unwrap().placed.clone());
        assert!(orders.keys().eq(placed.keys()), "the page lists exactly the placed orders");
        let mut sold = BTreeMap::<_, i64>::new();
        for ((id, (item, price, count)), (status, items, paid)) in placed.iter().zip(orders.values()) {
            let expected = match price * count {
                _ if *item == "teapot" && status == "sold-out" => ("sold-out", 0),
                10_001.. => ("declined", 0),
                cents => ("paid", cents),
            };
            assert_eq!((&**status, *paid, items), (expected.0, expected.1, &format!("{count} {item}")), "order {id}");
            *sold.entry(*item).or_default() += paid / price;
        }
        let state = async |id: String| {
            store.saved_states("haulout", "shop").get(id).await.unwrap().unwrap().decode::<Value>().unwrap()
        };
        for (item, count) in &sold {
            assert_eq!(state(format!("stock/{item}")).await["taken"], *count, "{item}");
        }
        assert_eq!(ITEMS.iter().map(|(item, price)| sold[item] * price).sum::<i64>(), total);
        for table in [
            "provider_charges",
            "payments",
            "(SELECT (value->>'cents')::bigint AS cents FROM haulout.actor_rows WHERE kind = 'books') l",
        ] {
            assert_eq!(number(&format!("SELECT sum(cents)::bigint FROM {table}")).await, total, "{table}");
        }
        assert_eq!(state("books/main".into()).await["cents"], total);
        let (paid, paid_total) = self.page("?status=paid").await;
        assert!(paid.iter().eq(orders.iter().filter(|(_, order)| order.0 == "paid")) && paid_total == total);
        assert!(sold["teapot"] <= 20 && orders.values().any(|order| order.0 == "sold-out"));
        println!("{} orders, {} paid with {total} cents", orders.len(), paid.len());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_books_and_the_page_are_right_to_the_cent() {
    let (server, name) = (variable("HAULOUT_TEST_POSTGRES"), format!("shop_{}", std::process::id()));
    sqlx::raw_sql(AssertSqlSafe(format!("CREATE DATABASE {name}")))
        .execute(&mut PgConnection::connect(&server).await.unwrap())
        .await
        .unwrap();
    let url = format!("{}/{name}", server.rsplit_once('/').unwrap().0);
    let mut shop = Shop { url, processes: Vec::new(), customers: Arc::default() };
    shop.start(3).await;
    let customers = JoinSet::from_iter((0..CUSTOMERS).map(|customer| buy(shop.customers.clone(), customer)));
    for _ in 0..3 {
        shop.start(1).await;
        shop.sells("a new process has joined").await;
        shop.stop_oldest(Signal::TERM).await;
    }
    shop.sells("the deploy").await;
    assert_eq!(shop.customers.lock().unwrap().errors, [""; 0]);

    shop.stop_oldest(Signal::KILL).await;
    shop.sells("a crash").await;
    shop.start(1).await;

    shop.signal_oldest(Signal::STOP);
    sleep(Duration::from_secs(8)).await;
    shop.signal_oldest(Signal::CONT);
    shop.sells("a pause").await;

    for _ in 0..3 {
        shop.stop_oldest(Signal::KILL).await;
    }
    shop.start(3).await;
    shop.sells("a full stop").await;

    shop.customers.lock().unwrap().is_over = true;
    timeout(DEADLINE, customers.join_all()).await.expect("the last orders are placed");
    shop.check().await;
}
