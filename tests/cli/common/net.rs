//! Simulates separate hosts with network namespaces that are connected by a bridge.

use std::fs;
use std::net::UdpSocket;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use super::inside;
use super::system::{is_proc_hidden, proc};

/// A network of hosts 1, 2, ... Host N has the addresses 10.99.0.N and fe80::N on its interface eth0. All hosts have the same `/etc/hosts`.
/// The namespaces are deleted on drop.
#[derive(Debug)]
pub(crate) struct Net {
    prefix: String,
    machines: u8,
}

impl Net {
    /// Creates `machines` hosts. `names` gives the host names, starting with host 1. Prints a message and returns `None` if this process
    /// cannot create network namespaces.
    pub(crate) fn of(machines: u8, names: &[&str]) -> Option<Self> {
        static MADE: AtomicU32 = AtomicU32::new(0);
        let prefix = format!("nbt{}-{}", std::process::id(), MADE.fetch_add(1, Ordering::Relaxed));
        let net = Self { prefix, machines };
        let has_ipv6 = UdpSocket::bind("[::1]:0").is_ok();
        let link = |words: &str| {
            let mut ip = Command::new("ip");
            ip.args(["-n", &net.name(0), "link"]).args(words.split(' '));
            ip
        };
        let probes = [add_namespace(&net.name(0)), link("add hub type bridge")];
        for mut probe in probes.into_iter().chain(has_ipv6.then(|| link("set hub addrgenmode none"))) {
            let why = match probe.output() {
                Ok(made) if made.status.success() => continue,
                Ok(made) => text(&made.stderr),
                Err(error) => error.to_string(),
            };
            crate::common::skip(format!("root and iproute2 ({})", why.trim()));
            return None;
        }
        net.ip(0, "link set hub up");
        let hosts: String = (1..).zip(names).map(|(number, name)| format!("{} {name}\n", Self::addr(number))).collect();
        for number in 1..=machines {
            assert!(add_namespace(&net.name(number)).status().unwrap().success());
            fs::create_dir_all(net.etc(number)).expect("root may write there");
            fs::write(net.etc(number).join("hosts"), format!("::1 localhost\n127.0.0.1 localhost\n{hosts}"))
                .expect("it is new");
            net.ip(0, &format!("link add to{number} type veth peer name eth0 netns {}", net.name(number)));
            net.ip(0, &format!("link set to{number} master hub up"));
            net.ip(number, "link set lo up");
            if has_ipv6 {
                net.ip(number, "link set eth0 addrgenmode none");
                net.ip(number, &format!("addr add fe80::{number}/64 dev eth0 nodad"));
                net.ip(number, &format!("addr add fd00:99::{number}/64 dev eth0 nodad"));
            }
            net.ip(number, "link set eth0 up");
            net.ip(number, &format!("addr add {}/24 dev eth0", Self::addr(number)));
        }
        Some(net)
    }

    pub(crate) fn addr(number: u8) -> String {
        format!("10.99.0.{number}")
    }

    /// Wraps `inner` so that it runs on host `number`.
    pub(crate) fn on(&self, number: u8, inner: &Command) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.name(number)]);
        inside(command, inner)
    }

    /// Replaces `/etc/NAME` on host `number`. Running programs see the change only if the host had its own file at their start.
    pub(crate) fn write_etc(&self, number: u8, name: &str, text: &str) {
        fs::write(self.etc(number).join(name), text).expect("root may write there");
    }

    /// Disconnects a host from the bridge. Packets are dropped silently in both directions.
    pub(crate) fn cut(&self, number: u8) {
        self.ip(0, &format!("link set to{number} nomaster"));
    }

    fn name(&self, number: u8) -> String {
        format!("{}-{number}", self.prefix)
    }

    /// Returns the directory with the host's own `/etc` files. `ip netns exec` mounts them over the real files.
    fn etc(&self, number: u8) -> PathBuf {
        PathBuf::from("/etc/netns").join(self.name(number))
    }

    /// Runs `ip` on host `number`, or for 0 in the namespace of the bridge.
    pub(crate) fn ip(&self, number: u8, arguments: &str) {
        let name = self.name(number);
        let words: Vec<_> = ["-n", &name].into_iter().chain(arguments.split(' ')).collect();
        run_ip(&words);
    }
}

impl Drop for Net {
    fn drop(&mut self) {
        for number in 0..=self.machines {
            let _ = Command::new("ip").args(["netns", "del", &self.name(number)]).output(); // the namespace may not exist
            let _ = fs::remove_dir_all(self.etc(number));
        }
    }
}

/// Returns `ip netns add`, or its equivalent if `/proc` is hidden.
fn add_namespace(name: &str) -> Command {
    let script = if is_proc_hidden() {
        r#"mkdir -p /run/netns && touch "/run/netns/$0" && unshare --net mount -n --no-canonicalize --bind "$1" "/run/netns/$0""#
    } else {
        r#"ip netns add "$0""#
    };
    let mut command = Command::new("sh");
    command.args(["-c", script, name]).arg(proc("self/ns/net"));
    command
}

fn run_ip(arguments: &[&str]) {
    let done = Command::new("ip").args(arguments).output().expect("there is ip");
    assert!(done.status.success(), "ip {arguments:?}: {}", text(&done.stderr));
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
