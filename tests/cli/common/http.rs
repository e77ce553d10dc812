//! A small blocking HTTP/1.1 client that can also send raw or malformed requests.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::WAIT_TIMEOUT;
use super::record::Exchange;

#[derive(Debug)]
pub(crate) struct Http {
    stream: BufReader<TcpStream>,
    addr: SocketAddr,
    /// True if the next `send` starts a request. Other bytes can be a body, or a pipelined request.
    is_fresh: bool,
    /// The request to which the next response belongs, if that is known.
    exchange: Option<Exchange>,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Response {
    pub(crate) status: u16,
    headers: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
}

impl std::fmt::Debug for Response {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {:?}", self.status, self.text().chars().take(300).collect::<String>())
    }
}

impl Response {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(header, _)| header.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    #[track_caller]
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// Returns the `error` field of the JSON body. Every error response must have this field.
    #[track_caller]
    pub(crate) fn error(&self) -> String {
        self.json()["error"].as_str().unwrap_or_else(|| panic!("an error says why: {self:?}")).to_owned()
    }

    /// Asserts that the response has the given status code.
    #[track_caller]
    pub(crate) fn expect(self, status: u16) -> Self {
        assert_eq!(self.status, status, "{self:?}");
        self
    }

    /// Returns true if the server reports a timeout that its state machine has missed, as it can on a busy machine.
    pub(crate) fn is_late(&self) -> bool {
        matches!(self.status, 503 | 504) && self.error().ends_with("this node is busy, or its disk is slow")
    }

    /// Asserts that the request timed out with this status and cause, unless the response [is late](Self::is_late).
    #[track_caller]
    pub(crate) fn expect_timeout(&self, status: u16, cause: &str) {
        assert!(self.is_late() || (self.status == status && self.error().contains(cause)), "{self:?}");
    }
}

impl Http {
    pub(crate) fn connect(addr: SocketAddr) -> io::Result<Self> {
        Self::connect_with(addr, WAIT_TIMEOUT)
    }

    /// Connects to `addr`. `timeout` applies to connecting and to each read and write.
    pub(crate) fn connect_with(addr: SocketAddr, timeout: Duration) -> io::Result<Self> {
        let stream = TcpStream::connect_timeout(&addr, timeout)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        stream.set_nodelay(true)?;
        Ok(Self { stream: BufReader::new(stream), addr, is_fresh: true, exchange: None })
    }

    pub(crate) fn send(&mut self, bytes: impl AsRef<[u8]>) -> io::Result<()> {
        if std::mem::take(&mut self.is_fresh) {
            self.exchange = Exchange::of(self.addr, bytes.as_ref());
        }
        self.stream.get_mut().write_all(bytes.as_ref())
    }

    /// Shrinks the socket's receive buffer, so that the kernel buffers little unread data.
    pub(crate) fn shrink_receive_buffer(&self) {
        socket2::SockRef::from(self.socket()).set_recv_buffer_size(4 << 10).expect("a socket has a buffer");
    }

    pub(crate) fn socket(&self) -> &TcpStream {
        self.stream.get_ref()
    }

    /// Shuts down the write half of the connection.
    pub(crate) fn finish_sending(&self) -> io::Result<()> {
        self.stream.get_ref().shutdown(std::net::Shutdown::Write)
    }

    pub(crate) fn request(&mut self, method: &str, path: &str, headers: &[&str], body: &[u8]) -> io::Result<Response> {
        self.is_fresh = true;
        self.send(request(method, path, headers, body))?;
        self.read_response(method == "HEAD")
    }

    /// Reads the next response. Set `is_head` if the request was HEAD, because that response has no body.
    pub(crate) fn read_response(&mut self, is_head: bool) -> io::Result<Response> {
        let bad = |what: &str| io::Error::new(ErrorKind::InvalidData, what.to_owned());
        let status_line = self.line()?;
        let status = status_line.split(' ').nth(1).and_then(|status| status.parse().ok());
        let status: u16 = status.ok_or_else(|| bad(&format!("no status line: {status_line:?}")))?;
        let mut headers = Vec::new();
        loop {
            let line = self.line()?;
            if line.is_empty() {
                break;
            }
            let (name, value) = line.split_once(':').ok_or_else(|| bad("no header"))?;
            headers.push((name.to_owned(), value.trim().to_owned()));
        }
        let mut response = Response { status, headers, body: Vec::new() };
        if status == 100 {
            return self.read_response(is_head);
        }
        if !is_head && status >= 200 && status != 204 && status != 304 {
            let length = response.header("content-length").ok_or_else(|| bad("no content-length"))?;
            response.body = vec![0; length.parse().map_err(|_| bad("bad content-length"))?];
            self.stream.read_exact(&mut response.body)?;
        }
        self.exchange.take().inspect(|exchange| exchange.record_response(status, &response.headers, &response.body));
        Ok(response)
    }

    /// Reads the next line and strips the line ending.
    pub(crate) fn line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        if self.stream.read_line(&mut line)? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        self.exchange.as_ref().inspect(|exchange| exchange.record_line(&line));
        Ok(line.trim_end().to_owned())
    }

    /// Reads until the server closes or resets the connection. Fails if the read timeout expires first.
    pub(crate) fn until_closed(&mut self) -> io::Result<Vec<u8>> {
        let mut all = Vec::new();
        self.read_until_closed(&mut all)?;
        Ok(all)
    }

    /// Like [`Http::until_closed`], but appends to `all`, so the data received before an error is kept.
    pub(crate) fn read_until_closed(&mut self, all: &mut Vec<u8>) -> io::Result<()> {
        match self.stream.read_to_end(all) {
            Ok(_) => Ok(()),
            Err(error) if matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

pub(crate) fn request(method: &str, path: &str, headers: &[&str], body: &[u8]) -> Vec<u8> {
    let mut head = format!("{method} {path} HTTP/1.1\r\nhost: localhost\r\n");
    for header in headers {
        head += &format!("{header}\r\n");
    }
    if !body.is_empty() {
        head += &format!("content-length: {}\r\n", body.len());
    }
    [format!("{head}\r\n").as_bytes(), body].concat()
}

/// Sends one request on a new connection.
pub(crate) fn send_request(addr: SocketAddr, method: &str, path: &str, body: &str) -> io::Result<Response> {
    Http::connect(addr)?.request(method, path, &["connection: close"], body.as_bytes())
}

pub(crate) fn get(addr: SocketAddr, path: &str) -> io::Result<Response> {
    send_request(addr, "GET", path, "")
}

pub(crate) fn set_body(key: &str, value: &str) -> String {
    json!({ "key": key, "value": value }).to_string()
}

/// Percent-encodes a key for use in a URL.
pub(crate) fn encoded(key: &str) -> String {
    utf8_percent_encode(key, NON_ALPHANUMERIC).to_string()
}

/// Extracts the value from the response to `GET /kv/KEY`. Returns `None` for status 404.
#[track_caller]
pub(crate) fn value_in(response: &Response) -> Option<String> {
    match response.status {
        200 => Some(response.json()["value"].as_str().expect("a value is a string").to_owned()),
        404 => None,
        _ => panic!("{response:?}"),
    }
}

/// Fetches all pages of `GET /kv`, and returns every key with its value and version.
pub(crate) fn listing(addr: SocketAddr, parameters: &str) -> io::Result<BTreeMap<String, (String, u64)>> {
    let mut connection = Http::connect(addr)?;
    let mut all = BTreeMap::new();
    let mut after = String::new();
    loop {
        let path = format!("/kv?limit=1000{after}{parameters}");
        let page = connection.request("GET", &path, &[], b"")?;
        if page.status != 200 {
            return Err(io::Error::other(format!("{page:?}")));
        }
        let page = page.json();
        for item in page["items"].as_array().expect("items") {
            let text = |name: &str| item[name].as_str().expect("a string").to_owned();
            let seen = all.insert(text("key"), (text("value"), item["version"].as_u64().expect("a version")));
            assert_eq!(seen, None, "no key comes twice");
        }
        match page["next"].as_str() {
            Some(next) => after = format!("&after={}", encoded(next)),
            None => return Ok(all),
        }
    }
}
