//! A gRPC client that shares no code with the node. Fields have the numbers of etcd's definition.

use std::net::SocketAddr;

use anyhow::{Context, Result, bail};
use bytes::{Buf, Bytes, BytesMut};
use h2::RecvStream;
use h2::client::SendRequest;
use hyper::{HeaderMap, Request};
use tokio::net::TcpStream;

/// An encoded protobuf message.
#[derive(Clone, Debug, Default)]
pub(super) struct Proto(Vec<u8>);

impl AsRef<[u8]> for Proto {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

pub(super) fn proto(field: u64, content: impl AsRef<[u8]>) -> Proto {
    Proto::default().with(field, content)
}

impl Proto {
    pub(super) fn with(self, field: u64, content: impl AsRef<[u8]>) -> Self {
        let mut this = self.with_varint(field << 3 | 2).with_varint(content.as_ref().len() as u64);
        this.0.extend_from_slice(content.as_ref());
        this
    }

    pub(super) fn with_number(self, field: u64, number: u64) -> Self {
        self.with_varint(field << 3).with_varint(number)
    }

    fn with_varint(mut self, mut number: u64) -> Self {
        while number >= 0x80 {
            self.0.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.0.push(number as u8);
        self
    }

    /// Returns the number or length, and the content, of each value of `field`.
    fn values(&self, field: u64) -> Vec<(u64, &[u8])> {
        let varint = |rest: &mut &[u8]| {
            let digits = rest.split_off(..=rest.iter().position(|byte| *byte < 0x80).unwrap()).unwrap();
            digits.iter().rev().fold(0, |number, byte| number << 7 | u64::from(byte & 0x7f))
        };
        let mut rest = &self.0[..];
        let mut values = Vec::new();
        while !rest.is_empty() {
            let tag = varint(&mut rest);
            let number = varint(&mut rest);
            let content = rest.split_off(..if tag & 7 == 2 { number as usize } else { 0 }).unwrap();
            values.extend((tag >> 3 == field).then_some((number, content)));
        }
        values
    }

    pub(super) fn all(&self, field: u64) -> Vec<Self> {
        self.values(field).iter().map(|(_, content)| Self(content.to_vec())).collect()
    }

    pub(super) fn get(&self, field: u64) -> Self {
        self.all(field).pop().unwrap_or_default()
    }

    pub(super) fn number(&self, field: u64) -> u64 {
        self.values(field).pop().map_or(0, |(number, _)| number)
    }

    pub(super) fn text(&self, field: u64) -> String {
        String::from_utf8(self.get(field).0).unwrap()
    }

    /// Adds gRPC's prefix.
    pub(super) fn framed(&self) -> Vec<u8> {
        [&[0][..], &(self.0.len() as u32).to_be_bytes(), &self.0].concat()
    }
}

#[derive(Clone)]
pub(super) struct Grpc(SendRequest<Bytes>);

impl Grpc {
    pub(super) async fn connect(addr: SocketAddr) -> Result<Self> {
        let socket = TcpStream::connect(addr).await?;
        socket.set_nodelay(true)?;
        let (sender, connection) = h2::client::handshake(socket).await?;
        tokio::spawn(connection);
        Ok(Self(sender))
    }

    /// Sends one request. A watch requires a leader.
    pub(super) async fn open(&self, method: &str, message: &Proto) -> Result<Responses> {
        let package = if method.contains('.') { "" } else { "etcdserverpb." };
        let request = Request::post(format!("http://localhost/{package}{method}"));
        let request = request.header("hasleader", (method == "Watch/Watch").to_string());
        let request = request.header("content-type", "application/grpc").body(())?;
        let (response, mut body) = self.0.clone().ready().await?.send_request(request, false)?;
        body.send_data(message.framed().into(), true)?;
        let (head, body) = response.await?.into_parts();
        check_status(&head.headers).map(|()| Responses { body, unread: BytesMut::new() })
    }

    pub(super) async fn call(&self, method: &str, message: &Proto) -> Result<Proto> {
        let mut responses = self.open(method, message).await?;
        let response = responses.next().await?.context("no response")?;
        assert!(responses.next().await?.is_none());
        Ok(response)
    }
}

pub(super) struct Responses {
    body: RecvStream,
    unread: BytesMut,
}

impl Responses {
    pub(super) async fn next(&mut self) -> Result<Option<Proto>> {
        loop {
            if let Some(end) = self.unread.get(1..5).map(|mut length| 5 + length.get_u32() as usize)
                && end <= self.unread.len()
            {
                return Ok(Some(Proto(self.unread.split_to(end)[5..].to_vec())));
            }
            let Some(data) = self.body.data().await.transpose()? else {
                return check_status(&self.body.trailers().await?.context("no trailers")?).map(|()| None);
            };
            self.body.flow_control().release_capacity(data.len())?;
            self.unread.extend_from_slice(&data);
        }
    }
}

fn check_status(headers: &HeaderMap) -> Result<()> {
    match headers.get("grpc-status") {
        Some(code) if code != "0" => bail!("code {}: {}", code.to_str()?, headers["grpc-message"].to_str()?),
        _ => Ok(()),
    }
}
