//! `udp-send`: sends datagrams, and optionally waits for replies.

use crate::command::signals::Signals;
use crate::command::{Common, Failure, Kind, Output, Tool};
use crate::datagram::sender::longest;
use crate::tools::resolve;

mod options;
mod payloads;
mod replies;
mod run;
mod send_loop;
mod values;

pub use options::Args;
use send_loop::SendLoop;

impl Tool for Args {
    const NAME: &'static str = "udp-send";

    fn common(&self) -> &Common {
        &self.common
    }

    async fn run(self, output: &Output) -> Result<(), Failure> {
        let mut signals = Signals::install()?;
        let resolved = async {
            let sources = match &self.source {
                Some(source) => resolve(source).await?,
                None => Vec::new(),
            };
            Ok::<_, Failure>((resolve(&self.addr).await?, sources))
        };
        let (addrs, sources) = tokio::select! {
            resolved = resolved => resolved?,
            signal = signals.stop() => return Err(Failure::new(Kind::Interrupted { signal }, "interrupted")),
        };
        let (sender, to) = self.open(&addrs, &sources)?;
        let (payloads, feeder) = self.payloads(longest(to.ip()))?;
        SendLoop::new(&self, output, sender, to, payloads, feeder)?.run(&mut signals).await
    }
}
