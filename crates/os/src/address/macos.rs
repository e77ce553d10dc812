//! macOS has no lifetimes for IPv4 addresses, so nothing would remove the address of a killed process.

use std::io;
use std::net::IpAddr;

use super::types::{Assignment, Interface, Subnet};

pub enum Network {}

impl Network {
    pub fn open() -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub fn withhold_capabilities(&self) -> io::Result<()> {
        match *self {}
    }

    pub fn interface(&mut self, _: &str) -> io::Result<Option<Interface>> {
        match *self {}
    }

    pub fn interface_at(&mut self, _: u32) -> io::Result<Option<Interface>> {
        match *self {}
    }

    pub fn assignments(&mut self) -> io::Result<Vec<Assignment>> {
        match *self {}
    }

    pub fn add(&mut self, _: &Interface, _: Subnet, _: u32) -> io::Result<()> {
        match *self {}
    }

    pub fn remove(&mut self, _: &Interface, _: Subnet) -> io::Result<()> {
        match *self {}
    }

    pub fn announce(&self, _: &Interface, _: IpAddr) -> io::Result<()> {
        match *self {}
    }
}
