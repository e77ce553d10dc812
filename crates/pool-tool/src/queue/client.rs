//! Connects to a queue, and adds the server and a remedy to its errors.

use netbelt_base::helpers::counted;
use netbelt_base::text;
use netbelt_cli::signals::Signals;
use netbelt_cli::{Code, Failure, Kind, OrFail};
use netbelt_pool::queue::error::Error;
use netbelt_pool::queue::server::Queue;
use netbelt_pool::queue::submit::SubmitError;

use super::args::Address;

const MAX_CREDS_BYTES: usize = 1 << 20;

/// Returns the value of `command`, or the number of the signal that has stopped it.
pub(super) async fn until_signal<T>(
    command: impl Future<Output = Result<T, Failure>>,
) -> Result<Result<T, u8>, Failure> {
    let mut signals = Signals::install()?;
    tokio::select! {
        result = command => result.map(Ok),
        signal = signals.stop() => Ok(Err(signal)),
    }
}

impl Address {
    pub(super) async fn connect(&self) -> Result<Queue, Failure> {
        let creds = self.creds.as_ref().map(|path| {
            let text = text::read_file(path, MAX_CREDS_BYTES).map(|text| String::from_utf8_lossy(&text).into_owned());
            text.or_local(|| format!("cannot read --creds {}", path.display()))
        });
        self.explain(Queue::connect(&self.url, creds.transpose()?).await)
    }

    pub(super) fn explain<T>(&self, result: Result<T, Error>) -> Result<T, Failure> {
        result.map_err(|error| self.failure(error))
    }

    fn failure(&self, error: Error) -> Failure {
        let url = &self.url;
        let server = &self.url.server;
        let connect = format!("cannot connect to {server}");
        let it = |does| format!("{server} {does}");
        let plain = |kind, fact: String, remedy| Failure::new(kind, fact).remedy(remedy);
        let (kind, context, remedy) = match &error {
            Error::Broken(_) | Error::Aborted => return Failure::of(Kind::Local, error),
            Error::NoCluster => return plain(Kind::Usage, it("is not in a cluster"), ". Remove --replicas"),
            Error::NoRun(run) => {
                return plain(Kind::No, format!("{url} has no run {run}"), ". See worker-pool runs")
                    .code(Code::NotFound);
            }
            Error::NoJetStream => {
                return plain(Kind::Unreachable, it("does not offer JetStream"), ". Start it with nats-server -js");
            }
            _ if error.is_missing_queue() => {
                return plain(Kind::No, format!("there is no queue {url}"), ". Check the name, or submit jobs first")
                    .code(Code::NotFound);
            }
            Error::Credentials(_) => {
                (Kind::Usage, "--creds is invalid".into(), ". It must contain the JWT and the seed of a user")
            }
            Error::Login => (Kind::Peer, connect, ". Check --creds, or USER:PASSWORD@ or TOKEN@ in the URL"),
            Error::Tls(_) => (
                Kind::Peer,
                connect,
                ". The server needs a certificate for this host from a CA of the system or of SSL_CERT_FILE",
            ),
            Error::Connect(_) => {
                (Kind::Unreachable, connect, ". Check the URL, or start the server with nats-server -js")
            }
            Error::Stalled => (Kind::Local, it("is probably full"), ". Free space on its disk, and restart it"),
            Error::Denied(_) => (Kind::Peer, it("denies a permission"), ". Allow this subject for the user"),
            _ if error.is_temporary() => (Kind::Unreachable, it("does not answer"), ""),
            _ if error.is_full() => (Kind::Local, it("is full"), ". Free space there, or raise its limit"),
            _ => (Kind::Peer, it("rejected a request"), ""),
        };
        Failure::of(kind, error).context(context).remedy(remedy)
    }

    pub(super) fn submit_failure(&self, error: SubmitError) -> Failure {
        let (kind, remedy) = match error {
            SubmitError::Queue(error) => return self.failure(error),
            SubmitError::NoRoom { jobs, bytes } => {
                let url = &self.url;
                let jobs = counted(jobs, "job");
                let fact = format!("{url} is too full for {jobs} of about {bytes} bytes, so no job was added");
                return Failure::local(fact).remedy(". Free space there, or raise its limit");
            }
            SubmitError::List(_) => (Kind::Local, ""),
            SubmitError::Spool(_) => (Kind::Local, ". Set TMPDIR to a directory with free space"),
            SubmitError::TooLong(_) => (Kind::Usage, ". Pass the name of a file instead"),
            SubmitError::Nul(_) => (Kind::Usage, ". Use -0 if the jobs end with NUL"),
            SubmitError::Taken(..) => (Kind::Usage, ". Choose a new --run"),
            SubmitError::Cancelled(_) => (Kind::No, ""),
        };
        Failure::of(kind, error).remedy(remedy)
    }
}
