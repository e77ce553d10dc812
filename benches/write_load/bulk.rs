//! Measures etcd's API with many watchers and with long lists. Times are printed in microseconds.

use std::io::{self, Read, Write};
use std::time::{Duration, Instant};

use crate::Result;
use crate::grpc::{Etcd, PREFIX_LEN, PUT, RANGE, message};
use crate::socket::{BlockingSocket, Connector};

const WATCHED_WRITES: usize = 21;
const TIMEOUT: Duration = Duration::from_secs(30);

/// A blocking connection with one call at a time.
struct Connection {
    socket: Box<dyn BlockingSocket>,
    protocol: Etcd,
    input: Vec<u8>,
    out: Vec<u8>,
    /// The part of the next message's prefix that has arrived, and then the bytes that the message still lacks.
    prefix: Vec<u8>,
    missing: usize,
    /// The number of messages that have arrived and were not counted yet, and of their bytes.
    messages: usize,
    bytes: usize,
}

impl Connection {
    fn open(addr: &str, method: &'static str) -> Result<Self> {
        let connector = Connector::from_env()?;
        let socket = connector.connect_blocking(addr, TIMEOUT)?;
        let protocol = Etcd::new(connector.scheme(), addr, method);
        let [input, out, prefix] = [const { Vec::new() }; 3];
        Ok(Self { socket, protocol, input, out, prefix, missing: 0, messages: 0, bytes: 0 })
    }

    fn call(&mut self, body: &[u8]) -> Result<()> {
        while self.protocol.call(body, &mut self.out)?.is_none() {
            self.read()?;
        }
        Ok(self.socket.write_all(&std::mem::take(&mut self.out))?)
    }

    /// Waits for `count` messages. Fails unless they have `size` bytes each on average.
    fn expect(&mut self, count: usize, size: usize) -> Result<()> {
        while self.messages < count {
            self.read()?;
        }
        let messages = std::mem::take(&mut self.messages);
        let bytes = std::mem::take(&mut self.bytes);
        if messages > count || bytes < count * size {
            return Err(
                format!("expected {count} messages of {size} bytes, and got {messages} with {bytes} in all").into()
            );
        }
        Ok(())
    }

    fn read(&mut self) -> Result<()> {
        let mut buffer = [0; 1 << 16];
        match self.socket.read(&mut buffer)? {
            0 => return Err("the server closed the connection".into()),
            len => self.input.extend_from_slice(&buffer[..len]),
        }
        let mut parsed = 0;
        while let Some((frame, mut data)) = self.protocol.parse_frame(&self.input[parsed..], &mut self.out)? {
            parsed += frame.len;
            self.bytes += data.len();
            while !data.is_empty() {
                if self.prefix.len() < PREFIX_LEN {
                    self.prefix.extend(data.split_off_first());
                    let Ok([_, length @ ..]) = <[u8; PREFIX_LEN]>::try_from(&self.prefix[..]) else { continue };
                    self.missing = u32::from_be_bytes(length) as usize;
                }
                let taken = self.missing.min(data.len());
                self.missing -= taken;
                data = &data[taken..];
                if self.missing == 0 {
                    self.messages += 1;
                    self.prefix.clear();
                }
            }
        }
        self.input.drain(..parsed);
        Ok(self.socket.write_all(&std::mem::take(&mut self.out))?)
    }
}

/// Prints the median time from the sending of a write until all watchers of its key have it. Each connection has one stream.
pub(crate) fn watch(addr: &str, connections: usize, watchers_each: usize, size: usize) -> Result<()> {
    let key = (1, &b"watched"[..]);
    let create = message(&[(1, &message(&[key])[PREFIX_LEN..])]);
    let mut streams = Vec::new();
    for _ in 0..connections {
        let mut stream = Connection::open(addr, "Watch/Watch")?;
        stream.call(&create.repeat(watchers_each))?;
        stream.expect(watchers_each, 0)?;
        streams.push(stream);
    }
    let mut writer = Connection::open(addr, PUT)?;
    let mut times = Vec::new();
    for _ in 0..WATCHED_WRITES {
        let start = Instant::now();
        writer.call(&message(&[key, (2, &vec![b'x'; size])]))?;
        for stream in &mut streams {
            stream.expect(watchers_each, size)?;
        }
        times.push(start.elapsed());
        writer.expect(1, 0)?;
    }
    times.sort_unstable();
    Ok(writeln!(io::stdout(), "{}", times[WATCHED_WRITES / 2].as_micros())?)
}

/// Writes the keys for reads and for [`list`], in transactions.
pub(crate) fn fill(addr: &str, keys: usize, size: usize) -> Result<()> {
    let mut connection = Connection::open(addr, "KV/Txn")?;
    let value = vec![b'x'; size];
    let put = |number| {
        let request = message(&[(1, format!("bench-{number}").as_bytes()), (2, &value)]);
        message(&[(2, &request[PREFIX_LEN..])])
    };
    for puts in (0..keys).map(put).collect::<Vec<_>>().chunks((16_000 / (size + 32)).clamp(1, 128)) {
        connection.call(&message(&puts.iter().map(|put| (2, &put[PREFIX_LEN..])).collect::<Vec<_>>()))?;
        connection.expect(1, 0)?;
    }
    Ok(())
}

/// Reads all keys of [`fill`] in one request, again and again until the process is ended. Prints the time of each request.
pub(crate) fn list(addr: &str, keys: usize, size: usize) -> Result<()> {
    let mut connection = Connection::open(addr, RANGE)?;
    loop {
        let start = Instant::now();
        connection.call(&message(&[(1, b"bench-"), (2, b"bench.")]))?;
        connection.expect(1, keys * size)?;
        writeln!(io::stdout(), "{}", start.elapsed().as_micros())?;
    }
}
