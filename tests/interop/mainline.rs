//! A DHT node that uses the `mainline` crate.

#![expect(deprecated, reason = "what is to come in its place needs a runtime")]

use std::net::{Ipv4Addr, SocketAddr};

use mainline::{Dht, Id, MutableItem};

use crate::program::{Node, Owned};

pub(crate) struct Mainline(Dht);

impl Mainline {
    pub(crate) fn start(bootstrap: &[SocketAddr]) -> Self {
        let mut builder = Dht::builder();
        let dht = builder.server_mode().bind_address(Ipv4Addr::LOCALHOST).port(0).bootstrap(bootstrap).build().unwrap();
        dht.bootstrapped(); // blocks until the bootstrap nodes have been queried
        Self(dht)
    }
}

fn id(hex: &str) -> Id {
    hex.parse().unwrap()
}

fn text(value: &[u8]) -> String {
    String::from_utf8(value.to_vec()).unwrap()
}

impl Node for Mainline {
    fn addr(&self) -> SocketAddr {
        self.0.info().local_addr().into()
    }

    fn put(&mut self, value: &str) -> String {
        self.0.put_immutable(value.as_bytes()).unwrap().to_string()
    }

    fn get(&mut self, target: &str) -> Option<String> {
        self.0.get_immutable(id(target)).map(|value| text(&value))
    }

    fn put_owned(&mut self, owned: &Owned, seq: i64, value: &str) {
        let salt = Some(owned.salt.as_bytes()).filter(|salt| !salt.is_empty());
        self.0.put_mutable(MutableItem::new(owned.key.clone(), value.as_bytes(), seq, salt), None).unwrap();
    }

    fn get_owned(&mut self, owned: &Owned, _seq: i64) -> Option<(String, i64)> {
        let salt = Some(owned.salt.as_bytes()).filter(|salt| !salt.is_empty());
        let item = self.0.get_mutable_most_recent(owned.key.verifying_key().as_bytes(), salt)?;
        Some((text(item.value()), item.seq()))
    }

    fn announce(&mut self, info_hash: &str) -> SocketAddr {
        self.0.announce_peer(id(info_hash), Some(6002)).unwrap();
        (Ipv4Addr::LOCALHOST, 6002).into()
    }

    fn peers(&mut self, info_hash: &str) -> Vec<SocketAddr> {
        self.0.get_peers(id(info_hash)).flatten().map(SocketAddr::from).collect()
    }
}
