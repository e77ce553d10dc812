//! Finding the program on a host, prompts, and hosts that are down.

use super::*;
use crate::common::system::process_state;
use crate::pool::terminal::Terminal;

#[test]
fn program_is_found_where_it_was_installed_or_named() {
    let site = Site::new();
    site.shell("mkdir notes host/.local; mv host/bin host/.local");
    site.once("notes", "web:notes").expect(0);
    site.shell("mv host/.local/bin 'host/my $tools'");
    let named = |path| run(site.command(&["once", "notes", "--with", "web:notes", "--remote-path", path]));
    named("~/my $tools/sync-peer").expect(0);
    named("/no/sync-peer").expect(5).expect_stderr(&["web has no /no/sync-peer"]);
    // A restricted key allows only one command.
    site.shell("mv host/my* host/bin");
    site.set_ssh(&SSH.replace("cd host", "[ \"$1\" = 'sync-peer agent' ] && cd host"));
    site.once("notes", "web:notes").expect(0);
}

#[test]
fn prompt_of_jump_host_has_time_and_ends_with_ctrl_c() {
    if !netbelt_os::process::has_list() && !has_linux("a list of processes") {
        return;
    }
    let site = Site::new();
    site.set_ssh(
        r#"[ "$1" = -G ] && exec echo proxyjump jump
        sleep 1000 & echo $$ $! >pids
        stty -echo </dev/tty; echo "$* Password:" >/dev/tty; wait"#,
    );
    let terminal = Terminal::open(site.0.path());
    for command in ["sync-peer once notes --with web:notes", "worker-pool -S web true ::: 1"] {
        let script = format!("trap : INT; PATH=.:$PATH {command}; stty -a; echo end$?");
        terminal.send_keys(&format!("sh -c '{script}'\n"));
        assert!(terminal.wait_for("Password:").contains("ConnectTimeout=120"));
        terminal.send_keys("\x03");
        assert!(terminal.wait_for("end0").split_whitespace().any(|word| word == "echo"));
        for pid in site.shell("cat pids").split(' ') {
            eventually("the end of ssh", || process_state(pid).filter(|state| *state != 'Z').map_or(Ok(()), Err));
        }
    }
}

#[test]
fn run_that_starts_offline_records_changes_and_connects_later() {
    let site = Site::new();
    save(site.0.path(), &[("notes/a", "1")]);
    site.set_ssh(&format!("[ -e offline ] && exit 255\n{SSH}"));
    site.once("notes", "web:notes").expect(0);
    site.shell("touch offline");
    let peer = Process::start(site.command(&["run", "notes", "--with", "web:notes", "--json"]));
    peer.out.event("ready");
    save(site.0.path(), &[("notes/b", "2")]);
    assert_eq!(peer.out.event("send")["path"], "b");
    site.shell("rm offline");
    site.wait_for("host/notes/b");
}

#[test]
fn old_agent_and_old_caller_are_rejected() {
    let site = Site::new();
    save(site.0.path(), &[("notes/a", "1")]);
    site.set_ssh(r#"[ "$1" = -G ] && exit; echo '{"sync_peer":1,"version":"0.7.0"}'; cat >/dev/null"#);
    site.once("notes", "web:notes").expect(5).expect_stderr(&["is version 0.7.0", "add --bring"]);

    // A caller states no release, so the agent recognises an old one by the fields that it omits.
    let orders = "[98]\n{\"query\":\"retrieve\",\"path\":\"\",\"at\":null,\"reverted\":false}\n";
    crate::common::run_with(site.command(&["agent"]), orders).expect_stderr(&["older than 0.8.0, upgrade it"]);
}
