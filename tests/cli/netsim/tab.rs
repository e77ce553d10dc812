//! The page of `netsim play` in headless Chromium, driven with the mouse and the keyboard.

use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;
use std::{assert_matches, fs};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::common::browser::Browser;
use crate::common::{Server, eventually, netsim, run_with, skip};

pub(super) const FILE: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/netsim-play.html");

pub(super) const LAPTOP: [u32; 2] = [1366, 680];
pub(super) const PHONE: [u32; 2] = [360, 640];

/// Lists the error, labels in the ring that overlap, a page that is wider than its window, and parts that need scrolling.
const FLAWS: &str = "{
    scrollTo(0, 0);
    const all = selector => [...document.querySelectorAll(selector)].filter(one => one.checkVisibility());
    const circles = all('.body, .dot, #lost text, .cut text').map(one => one.getBoundingClientRect())
        .map(box => [box.x + box.width / 2, box.y + box.height / 2, Math.min(box.width, box.height) * .4]);
    const overlaps = circles.filter(([x, y, r], index) => circles.slice(0, index).some(([u, v, s]) => Math.hypot(x - u, y - v) < r + s));
    const isHidden = one => {
        const box = one.getBoundingClientRect(), frame = (one.closest('#state, main') ?? one).getBoundingClientRect();
        return box.top < frame.top - 1 || box.bottom > Math.min(frame.bottom, innerHeight) + 1 || box.right > innerWidth;
    };
    const hidden = all('#begin, #guide, #frame, #sentence, #alerts, #actions, td.marked, .bar button').filter(isHidden);
    const { scrollWidth, clientWidth } = document.documentElement;
    return [...overlaps, ...hidden.map(one => one.id || one.className), $('error').textContent, scrollWidth - clientWidth].filter(Boolean);
}";

pub(super) fn serve() -> Server {
    let mut command = netsim();
    command.args(["play", "--json", "--listen", "127.0.0.1:0"]);
    Server::start(command)
}

pub(super) struct Tab {
    pub(super) browser: Browser,
    pub(super) url: String,
    files: TempDir,
}

impl Tab {
    pub(super) fn of_server(server: &Server) -> Option<Self> {
        Self::start(format!("http://{}/", server.addr))
    }

    /// Builds the HTML file, and opens it.
    pub(super) fn of_file() -> Option<Self> {
        static IS_BUILT: LazyLock<bool> = LazyLock::new(|| {
            let built =
                Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/play.sh")).arg(FILE).output().unwrap();
            assert_matches!(built.status.code(), Some(0 | 3), "{}", String::from_utf8_lossy(&built.stderr));
            built.status.success()
        });
        if !*IS_BUILT {
            skip("Rust's target wasm32-unknown-unknown");
            return None;
        }
        Self::start(format!("file://{FILE}"))
    }

    /// Asks for reduced motion, with which no time passes until the user starts it.
    fn start(url: String) -> Option<Self> {
        let mut tab = Self { browser: Browser::start(None)?, url, files: tempfile::tempdir().unwrap() };
        tab.browser
            .call("Browser.setDownloadBehavior", &json!({ "behavior": "allow", "downloadPath": tab.files.path() }));
        tab.prefer(&[("prefers-reduced-motion", "reduce")]);
        tab.resize(LAPTOP);
        tab.open(&tab.url.clone());
        Some(tab)
    }

    pub(super) fn prefer(&mut self, features: &[(&str, &str)]) {
        let features: Vec<_> = features.iter().map(|(name, value)| json!({ "name": name, "value": value })).collect();
        self.browser.call("Emulation.setEmulatedMedia", &json!({ "features": features }));
    }

    pub(super) fn resize(&mut self, [width, height]: [u32; 2]) {
        let metrics = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.browser.call("Emulation.setDeviceMetricsOverride", &metrics);
        self.wait_until(&format!("innerWidth === {width}"));
    }

    pub(super) fn open(&mut self, url: &str) {
        self.browser.open("about:blank");
        self.wait_until("typeof view === 'undefined'");
        self.browser.open(url);
        self.wait_until("!!view && !pending");
    }

    #[track_caller]
    pub(super) fn wait_until(&mut self, condition: &str) {
        eventually(condition, || {
            if self.browser.evaluate(condition) == true { Ok(()) } else { Err(self.browser.text("#error")) }
        });
    }

    /// Returns the value of an expression after the page has finished its tasks.
    #[track_caller]
    pub(super) fn get(&mut self, expression: &str) -> Value {
        let params = json!({ "expression": format!("queue.then(() => {expression})"), "awaitPromise": true, "returnByValue": true });
        let answer = self.browser.call("Runtime.evaluate", &params);
        assert!(answer["exceptionDetails"].is_null(), "{expression}: {answer}");
        answer["result"]["value"].clone()
    }

    pub(super) fn text(&mut self, id: &str) -> String {
        self.get(&format!("$('{id}').textContent")).as_str().unwrap().to_owned()
    }

    #[track_caller]
    pub(super) fn assert_shows(&mut self, id: &str, text: &str) {
        let shown = self.text(id);
        assert!(shown.contains(text), "{text:?} is not in #{id}: {shown}");
    }

    #[track_caller]
    pub(super) fn click(&mut self, selector: &str) {
        let centre = self.get(&format!(
            "{{ const target = document.querySelector({selector:?}); \
            if (!target.closest('.bar')) target.scrollIntoView({{ block: 'nearest' }}); \
            const box = target.getBoundingClientRect(); return [box.x + box.width / 2, box.y + box.height / 2]; }}"
        ));
        for kind in ["mousePressed", "mouseReleased"] {
            let event = json!({ "type": kind, "x": centre[0], "y": centre[1], "button": "left", "clickCount": 1 });
            self.browser.call("Input.dispatchMouseEvent", &event);
        }
    }

    #[track_caller]
    pub(super) fn assert_legible(&mut self) {
        assert_eq!(self.get(FLAWS), json!([]), "{}: {}", self.text("title"), self.text("sentence"));
    }

    /// Saves a picture of the window if `SCREENSHOTS` names a directory.
    pub(super) fn screenshot(&mut self, name: &str) {
        let Some(dir) = std::env::var_os("SCREENSHOTS") else { return };
        let path = Path::new(&dir).join(format!("{}-{name}.png", self.get("innerWidth")));
        let picture = self.browser.call("Page.captureScreenshot", &json!({}));
        fs::write(path, STANDARD.decode(picture["data"].as_str().unwrap()).unwrap()).unwrap();
    }

    /// Reaches an element with Tab, and presses Enter.
    #[track_caller]
    pub(super) fn enter(&mut self, selector: &str) {
        for _ in 0..200 {
            if self.get(&format!("document.activeElement.matches({selector:?})")) == true {
                return self.press("Enter");
            }
            self.press("Tab");
        }
        panic!("Tab does not reach {selector}");
    }

    pub(super) fn press(&mut self, key: &str) {
        let (code, text) = match key {
            "Enter" => (13, "\r"),
            "Tab" => (9, ""),
            "ArrowLeft" => (37, ""),
            "ArrowRight" => (39, ""),
            _ => (0, ""),
        };
        let event = json!({ "type": "keyDown", "key": key, "windowsVirtualKeyCode": code, "text": text });
        self.browser.call("Input.dispatchKeyEvent", &event);
    }

    pub(super) fn command(&mut self, line: &str) {
        self.click("#command");
        self.browser.call("Input.insertText", &json!({ "text": line }));
        self.press("Enter");
    }

    /// Selects an option. Its menu is a window of the browser, which the mouse cannot reach.
    pub(super) fn choose(&mut self, menu: &str, value: &str) {
        self.get(&format!("Object.assign($('{menu}'), {{ value: '{value}' }}).dispatchEvent(new Event('change'))"));
    }

    pub(super) fn options(&mut self, menu: &str) -> Vec<String> {
        serde_json::from_value(self.get(&format!("[...$('{menu}').options].slice(1).map(one => one.value)"))).unwrap()
    }

    pub(super) fn open_script(&mut self, name: &str, text: &[u8]) {
        let path = self.files.path().join(name);
        fs::write(&path, text).unwrap();
        let input = self.browser.call("Runtime.evaluate", &json!({ "expression": "$('file')" }));
        self.browser
            .call("DOM.setFileInputFiles", &json!({ "files": [path], "objectId": input["result"]["objectId"] }));
    }

    /// Saves the run, and checks that netsim gives the hash that the page shows. Returns the script.
    pub(super) fn save_and_replay(&mut self, protocol: &str) -> String {
        self.click("#save");
        let path = self.files.path().join(format!("{protocol}-played.netsim"));
        let script = eventually("the download", || {
            fs::read_to_string(&path).ok().filter(|text| !text.is_empty()).ok_or("no file")
        });
        fs::remove_file(path).unwrap();
        assert_eq!(hash_of(protocol, &script), self.text("hash"), "{script}");
        script
    }
}

/// Runs a script that ends with the command `hash`.
pub(super) fn hash_of(protocol: &str, script: &str) -> String {
    let mut command = netsim();
    command.args([protocol, "--script", "-"]);
    let answers = super::json_lines(&run_with(command, script).expect(0));
    answers.last().unwrap()["trace_hash"].as_str().unwrap().to_owned()
}
