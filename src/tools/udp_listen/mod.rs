//! `udp-listen`: prints, counts and optionally replies to datagrams.

use crate::command::signals::Signals;
use crate::command::{Common, Failure, Output, Tool, ready};
use crate::datagram::runs::Runs;

mod lines;
mod listener;
mod options;
mod report;
mod sink;
mod sources;
mod writer;

use lines::Lines;
use listener::Listener;
pub use options::Args;
use sink::{Replier, Sink, Totals, now};
use sources::Sources;
use writer::{Chunk, Writers};

impl Tool for Args {
    const NAME: &'static str = "udp-listen";

    fn common(&self) -> &Common {
        &self.common
    }

    async fn run(self, output: &Output) -> Result<(), Failure> {
        self.check()?;
        ready::forget(self.ready_file.as_deref());
        let socket = self.open().await?;
        let addr = socket.local_addr().map_err(|error| Failure::local(format!("cannot listen: {error}")))?;
        let writers = Writers { lines: self.writer()?, packets: self.pcap_writer().await? };
        let replier = match &self.reply {
            Some(text) => Some(Replier::new(text, self.reply_rate, addr)?),
            None => None,
        };
        let sink = Sink {
            totals: Totals::default(),
            runs: Runs::new(now()),
            chunk: Chunk::default(),
            sources: self.sources.then(Sources::default),
            snap_len: self.snap_len(),
            capture_port: self.pcap.as_ref().map(|_| addr.port()),
            // With `--quiet`, datagrams are not printed.
            formatter: (!self.common.quiet).then(|| Lines::new(output.is_json(), self.hex, addr.port())),
            replier,
        };
        // Install the signal handlers only after the files are open. Opening a named pipe blocks until it has a reader, and a signal must
        // be able to end that wait.
        let signals = Signals::install()?;
        ready::announce(output, Self::NAME, None::<&str>, addr, self.ready_file.as_deref())?;
        Listener::new(&self, output, socket, sink).run(signals, writers).await
    }
}
