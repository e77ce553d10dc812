//! The words with which messages refer to the settings of the program that runs a node.

#[derive(Clone, Copy, Debug)]
pub struct SettingNames {
    pub peers: &'static str,
    pub join: &'static str,
    /// Like `join`, with its value.
    pub join_member: &'static str,
    pub advertise: &'static str,
    pub listen: &'static str,
    /// The advice that follows `listen` if the address is not on loopback.
    pub beyond_loopback: &'static str,
    pub max_data: &'static str,
    pub peers_have_no_data: &'static str,
    pub vote: &'static str,
    /// The command that removes a member, if the manual's runbooks name another one.
    pub remove_member: Option<&'static str>,
    /// Likewise, the advice for a founder whose peers cannot start.
    pub first_start: &'static str,
    /// True if the election timeout is one number of milliseconds instead of a range.
    pub has_single_timeout: bool,
}

impl SettingNames {
    /// The options of raft-node, replica-node and bully-elect.
    pub const OPTIONS: Self = Self {
        peers: "--peer",
        join: "--join",
        join_member: "--join HOST:PORT",
        advertise: "--advertise",
        listen: "--listen",
        beyond_loopback: ", and add --key-file or --insecure (in the environment: PORT, and NETBELT_KEY_FILE or INSECURE=1)",
        max_data: "--max-data",
        peers_have_no_data: "--peers-have-no-data",
        vote: "--rule vote",
        remove_member: None,
        first_start: "",
        has_single_timeout: false,
    };

    /// Returns the advice for a member that has lost its data.
    pub(crate) fn lost_directory(&self) -> String {
        let steps = self.remove_member.map(|remove| {
            format!(" (if a majority has its data: {remove}, then an empty directory and {})", self.join_member)
        });
        format!("see docs/recovery.md, 'A lost data directory'{}", steps.unwrap_or_default())
    }
}
