//! Headless Chromium, controlled through a pipe with the DevTools protocol.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{self, Receiver};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::{WAIT_TIMEOUT, children, eventually};

/// Chromium reads commands from descriptor 3 and writes to descriptor 4. It can resolve no name, so it reaches only this machine.
const START: &str = "exec chromium --headless --no-sandbox --disable-gpu --disable-dev-shm-usage --disable-background-networking \
    --disable-component-update --no-proxy-server --host-resolver-rules='MAP * ~NOTFOUND, EXCLUDE 127.0.0.1' \
    --remote-debugging-pipe \"$@\" 3<&0 4>&1 </dev/null >/dev/null 2>&1";

/// A browser with one tab. It is killed on drop.
pub(crate) struct Browser {
    child: Child,
    commands: ChildStdin,
    messages: Receiver<Value>,
    last_id: u64,
    session: Option<Value>,
    _profile: TempDir,
}

impl Browser {
    /// Starts Chromium, which trusts the certificate in the file `authority`. Returns `None` if Chromium is not installed.
    pub(crate) fn start(authority: Option<&Path>) -> Option<Self> {
        if !super::has(&["chromium"]) || !super::system::can_show_proc() {
            return None;
        }
        let profile = tempfile::tempdir().unwrap();
        if let Some(authority) = authority {
            let import = "mkdir -p .pki/nssdb && certutil -d sql:.pki/nssdb -N --empty-password && \
                openssl x509 -in \"$0\" | certutil -d sql:.pki/nssdb -A -a -t C,, -n netbelt";
            let imported = Command::new("sh").args(["-c", import]).arg(authority).current_dir(&profile).status();
            assert!(imported.unwrap().success());
        }
        let mut command = children::adopt(super::system::with_proc(Command::new("sh")));
        command.args(["-c", START, "sh", &format!("--user-data-dir={}", profile.path().display())]);
        let mut child =
            command.env("HOME", profile.path()).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let commands = child.stdin.take().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        let (sender, messages) = mpsc::channel();
        let parse = |message: Vec<u8>| serde_json::from_slice::<Value>(&message).unwrap_or_default();
        std::thread::spawn(move || {
            output.split(0).map_while(Result::ok).map(parse).all(|one| sender.send(one).is_ok())
        });
        let mut browser = Self { child, commands, messages, last_id: 0, session: None, _profile: profile };
        let tab = browser.call("Target.createTarget", &json!({ "url": "about:blank" }));
        let attached = browser.call("Target.attachToTarget", &json!({ "targetId": tab["targetId"], "flatten": true }));
        browser.session = Some(attached["sessionId"].clone());
        Some(browser)
    }

    /// Calls a method of the DevTools protocol, and returns its result.
    #[track_caller]
    pub(crate) fn call(&mut self, method: &str, params: &Value) -> Value {
        self.last_id += 1;
        let mut command = json!({ "id": self.last_id, "method": method, "params": params });
        if let Some(session) = &self.session {
            command["sessionId"] = session.clone();
        }
        self.commands.write_all(format!("{command}\0").as_bytes()).unwrap();
        loop {
            let message = self.messages.recv_timeout(WAIT_TIMEOUT).expect("Chromium responds");
            if message["id"] == self.last_id {
                return message["result"].clone();
            }
        }
    }

    pub(crate) fn open(&mut self, url: &str) {
        self.call("Page.navigate", &json!({ "url": url }));
    }

    /// Returns the value of a JavaScript expression, or null if the expression fails.
    pub(crate) fn evaluate(&mut self, expression: &str) -> Value {
        let params = json!({ "expression": expression, "returnByValue": true });
        self.call("Runtime.evaluate", &params)["result"]["value"].clone()
    }

    pub(crate) fn text(&mut self, selector: &str) -> String {
        let text = self.evaluate(&format!("document.querySelector({selector:?}).innerText"));
        text.as_str().unwrap_or_default().to_owned()
    }

    /// Waits until the element that `selector` selects shows all of `texts`.
    #[track_caller]
    pub(crate) fn wait_for(&mut self, selector: &str, texts: &[&str]) {
        eventually(&format!("{texts:?} in {selector}"), || {
            let shown = self.text(selector);
            if texts.iter().all(|text| shown.contains(text)) { Ok(()) } else { Err(shown) }
        });
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = self.child.kill(); // fails if the process has already exited
        let _ = self.child.wait();
    }
}
