//! Drives Chromium through its DevTools protocol, over a pipe.

use std::path::Path;
use std::process::Stdio;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdout, Command};

use crate::cluster::{has, soon, until};

pub(crate) struct Browser {
    process: Child,
    answers: BufReader<ChildStdout>,
    session: Value,
    sent: u64,
    /// Uncaught exceptions, and what the page's security policy has blocked.
    pub(crate) errors: Vec<Value>,
}

impl Browser {
    pub(crate) async fn start(folder: &Path) -> Browser {
        Browser::start_in(Command::new("sh"), folder).await
    }

    /// `command` runs a shell.
    pub(crate) async fn start_in(mut command: Command, folder: &Path) -> Browser {
        // It reads descriptor 3 and writes 4. It resolves no name, so it can only reach the addresses that the test gives it.
        let line = "exec chromium --headless --no-sandbox --disable-gpu --remote-debugging-pipe --user-data-dir=browser \
                    --disable-background-networking --host-resolver-rules='MAP * ~NOTFOUND, EXCLUDE 127.0.0.1' 3<&0 4>&1 >/dev/null 2>&1";
        command.args(["-c", line]).current_dir(folder).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.kill_on_drop(true).spawn().unwrap();
        let answers = BufReader::new(process.stdout.take().unwrap());
        let mut browser = Browser { process, answers, session: Value::Null, sent: 0, errors: Vec::new() };
        let target = browser.send("Target.createTarget", json!({"url": "about:blank"})).await["targetId"].take();
        browser.session =
            browser.send("Target.attachToTarget", json!({"targetId": target, "flatten": true})).await["sessionId"]
                .take();
        browser.send("Runtime.enable", json!({})).await;
        browser.send("Log.enable", json!({})).await;
        browser
    }

    pub(crate) async fn send(&mut self, method: &str, parameters: Value) -> Value {
        self.sent += 1;
        let mut message = json!({"id": self.sent, "method": method, "params": parameters});
        if !self.session.is_null() {
            message["sessionId"] = self.session.clone();
        }
        self.process
            .stdin
            .as_mut()
            .unwrap()
            .write_all(format!("{message}\0").as_bytes())
            .await
            .expect("chromium is installed");
        loop {
            let mut bytes = Vec::new();
            soon(method, self.answers.read_until(0, &mut bytes)).await.unwrap();
            let mut answer: Value =
                serde_json::from_slice(bytes.strip_suffix(&[0]).expect("chromium is installed and runs")).unwrap();
            if answer["id"] == self.sent {
                return answer["result"].take();
            } else if answer["method"] == "Runtime.exceptionThrown" || answer["params"]["entry"]["source"] == "security"
            {
                self.errors.push(answer);
            }
        }
    }

    pub(crate) async fn open(&mut self, url: &str) {
        self.send("Page.navigate", json!({"url": url})).await;
    }

    pub(crate) async fn evaluate(&mut self, expression: &str) -> Value {
        self.send("Runtime.evaluate", json!({"expression": expression, "returnByValue": true})).await["result"]["value"]
            .take()
    }

    /// Opens a URL that the console has printed, and waits until the page has taken its token.
    pub(crate) async fn log_in(&mut self, url: &Value) {
        let url = url.as_str().unwrap();
        let (_, token) = url.split_once("#token=").unwrap();
        self.open(url).await;
        self.until(&format!("sessionStorage.token === '{token}' && Boolean(session())")).await;
    }

    /// Goes to a page of the console, as a link would, and waits until the page has followed.
    pub(crate) async fn go(&mut self, page: &str) {
        let follow = format!(
            "new Promise((done) => {{ addEventListener('hashchange', () => done(), {{ once: true }}); location.hash = '#/{page}'; }})"
        );
        self.send("Runtime.evaluate", json!({"expression": follow, "awaitPromise": true})).await;
    }

    /// Waits until an expression is true.
    pub(crate) async fn until(&mut self, expression: &str) {
        until(
            expression,
            async || if self.evaluate(expression).await == true { Ok(()) } else { Err(self.text().await) },
        )
        .await;
    }

    pub(crate) async fn text(&mut self) -> String {
        self.evaluate("document.body.innerText").await.as_str().unwrap_or_default().into()
    }

    /// Asserts that the page does not show a phrase now.
    pub(crate) async fn lacks(&mut self, phrase: &str) {
        let text = self.text().await;
        assert!(has(&text, phrase).is_err(), "{phrase:?} in:\n{text}");
    }

    /// Waits until the page shows a phrase.
    pub(crate) async fn shows(&mut self, phrase: &str) {
        until(phrase, async || has(&self.text().await, phrase)).await;
    }

    /// Presses keys. A newline is Enter.
    pub(crate) async fn press(&mut self, keys: &str) {
        for key in keys.chars() {
            let (name, text, code) = match key {
                '\n' => ("Enter".into(), "\r".into(), 13),
                '\t' => ("Tab".into(), String::new(), 9),
                _ => (key.to_string(), key.to_string(), 0),
            };
            for kind in ["keyDown", "keyUp"] {
                self.send(
                    "Input.dispatchKeyEvent",
                    json!({"type": kind, "key": name, "text": text, "windowsVirtualKeyCode": code}),
                )
                .await;
            }
        }
    }

    /// Presses Tab until the focus is on an element with this text, and then Enter.
    pub(crate) async fn choose(&mut self, text: &str) {
        for _ in 0..100 {
            self.press("\t").await;
            if self.evaluate("document.activeElement.innerText").await == text {
                return self.press("\n").await;
            }
        }
        panic!("the keyboard does not reach {text}");
    }
}
