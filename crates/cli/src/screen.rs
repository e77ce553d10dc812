//! A full-screen terminal view that restores the terminal when it closes.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::sync::{Arc, Once};

use console::{Term, truncate_str};
use netbelt_base::{stdio, threads};
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcsetattr};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// Switches to the terminal's alternate screen and hides the cursor.
const ENTER: &str = "\x1b[?1049h\x1b[?25l";
/// Shows the cursor and switches back to the normal screen.
const LEAVE: &str = "\x1b[?25h\x1b[?1049l";
const CLEAR: &str = "\x1b[2J";

/// A full-screen view. The terminal is restored when the view is dropped, and when the process panics.
pub struct Screen {
    saved: Arc<SavedModes>,
    output: Term,
    /// Rows and columns of the terminal when `lines` were drawn.
    size: (u16, u16),
    /// The lines that are currently on the screen.
    lines: Vec<String>,
    resized: Signal,
}

/// The terminal modes from before the view was opened.
struct SavedModes {
    terminal: File,
    modes: Termios,
    restored: Once,
}

impl SavedModes {
    /// Restores the terminal. Later calls do nothing, because restoring again would move the cursor and overwrite a panic message.
    fn restore(&self) {
        self.restored.call_once(|| {
            // Ignore errors, because the terminal may be closed.
            let _ = tcsetattr(&self.terminal, OptionalActions::Now, &self.modes);
            let _ = print(LEAVE);
        });
    }
}

impl Screen {
    /// Switches the terminal to full-screen raw mode. Cancels `quit` when the user presses q, Escape or Ctrl-C.
    pub fn open(quit: CancellationToken) -> io::Result<Self> {
        let terminal = keyboard()?;
        let mut keys = terminal.try_clone()?;
        let modes = tcgetattr(&terminal)?;
        let mut raw = modes.clone();
        raw.make_raw();
        let resized = signal(SignalKind::window_change())?;
        threads::spawn("keys", move || {
            let mut bytes = [0; 64];
            while let Ok(length @ 1..) = keys.read(&mut bytes)
                && !ends_the_view(&bytes[..length])
            {}
            quit.cancel();
        })?;
        let saved = Arc::new(SavedModes { terminal, modes, restored: Once::new() });
        restore_at_panic(Arc::clone(&saved));
        let screen = Self { saved, output: Term::stdout(), size: (0, 0), lines: Vec::new(), resized };
        tcsetattr(&screen.saved.terminal, OptionalActions::Now, &raw)?;
        print(ENTER)?;
        Ok(screen)
    }

    /// Returns the size of the terminal as (rows, columns).
    pub fn size(&self) -> (usize, usize) {
        let (rows, columns) = self.output.size();
        (rows.into(), columns.into())
    }

    /// Shows these lines from the top of the terminal. Writes only lines that changed, and cuts off lines that are too long.
    pub fn draw(&mut self, lines: Vec<String>) -> io::Result<()> {
        let mut out = String::new();
        let size = self.output.size();
        if size != self.size {
            self.size = size;
            self.lines.clear();
            out += CLEAR;
        }
        let (rows, columns) = self.size();
        self.lines.resize(rows, String::new());
        let lines = lines.into_iter().chain(std::iter::repeat(String::new())).take(rows);
        for (row, (line, shown)) in lines.zip(&mut self.lines).enumerate() {
            if line != *shown {
                out += &format!("\x1b[{};1H\x1b[K{}", row + 1, truncate_str(&line, columns, ""));
                *shown = line;
            }
        }
        print(&out)
    }

    pub async fn resized(&mut self) {
        self.resized.recv().await;
    }
}

fn print(text: &str) -> io::Result<()> {
    let mut stdout = stdio::stdout();
    stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush())
}

impl Drop for Screen {
    fn drop(&mut self) {
        self.saved.restore();
    }
}

/// Opens the terminal for keyboard input. Prefers `/dev/tty`, because another program may have made stdin non-blocking.
fn keyboard() -> io::Result<File> {
    File::open("/dev/tty").or_else(|_| Ok(io::stdin().as_fd().try_clone_to_owned()?.into()))
}

/// Returns true if `keys` is q, Ctrl-C or a single Escape. Longer escape sequences, such as arrow keys, do not count.
fn ends_the_view(keys: &[u8]) -> bool {
    const CTRL_C: u8 = 3;
    const ESCAPE: u8 = 0x1b;
    keys == [ESCAPE] || (!keys.starts_with(&[ESCAPE]) && keys.iter().any(|key| matches!(*key, b'q' | CTRL_C)))
}

/// Installs a panic hook that restores the terminal first. Otherwise the panic message would vanish with the alternate screen.
fn restore_at_panic(before: Arc<SavedModes>) {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        before.restore();
        print(panic);
    }));
}
