//! Detects that the reader of stdout has closed the pipe, even if the tool writes nothing for hours.

use std::io::Stdout;

use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Waits until the reader of stdout closes the pipe, or the terminal hangs up. Never returns if stdout is a file.
pub async fn stdout() {
    // epoll reports the close as an error, and kqueue as the end of writing.
    let interest = if netbelt_os::has_linux_calls() { Interest::ERROR } else { Interest::WRITABLE };
    let wait_for_close = async |stdout: &AsyncFd<Stdout>| -> std::io::Result<()> {
        loop {
            let mut ready = stdout.ready(interest).await?;
            if ready.ready().is_error() || ready.ready().is_write_closed() {
                return Ok(());
            }
            ready.clear_ready();
        }
    };
    // A file either cannot be polled or never reports a close.
    #[expect(deprecated, reason = "sound for a descriptor that stays open; its successor is unsafe for all")]
    let watched = AsyncFd::with_interest(std::io::stdout(), interest);
    let Ok(stdout) = watched else {
        return std::future::pending().await;
    };
    if wait_for_close(&stdout).await.is_err() {
        std::future::pending::<()>().await;
    }
}
