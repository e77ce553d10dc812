//! Tips for the options of `xargs` and GNU parallel that `worker-pool` does not have.

use super::advice::with_option_replaced;

/// Options of GNU parallel 20221122 that have no tip of their own, without their leading and inner hyphens.
const OTHERS: &str = "D debug sql sqlmaster sqlworker sqlandworker silent nokeeporder nok latestline ll tmux tmuxpane parens plus \
    extensionreplace er basenamereplace bnr dirnamereplace dnr basenameextensionreplace bner seqreplace slotreplace sshdelay load noswap \
    maxlinelengthallowed numberofcpus numberofsockets numberofcores numberofthreads usesocketsinsteadofthreads usecoresinsteadofthreads \
    usecpusinsteadofcores shellquote nice ctag ctagstring colour colorfailed colourfailed cf filterhosts controlmaster M ssh cleanup \
    template tmpl ctrlc noctrlc rsyncopts compress compressprogram decompressprogram usecompressprogram usedecompressprogram totaljobs \
    total argsep argfilesep trim recordenv session plain profile J rpl memfree memsuspend termseq maxchars s E eof e interactive p \
    limit minversion showlimits exit x semaphore semaphoretimeout st semaphorename id fg bg wait shebang hashbang shebangwrap \
    roundrobin round regexp regex removerecsep rrs blocktimeout bt cat fifo tee shard bin groupby hgrp hostgroup \
    hostgroups embed filter citation bibtex nn nonotice shellcompletion";

pub(super) fn tip(option: &str) -> String {
    let name = option.replace('-', "");
    let ours = match name.as_str() {
        "xargs" => "-m",
        "quote" => "-q",
        "o" | "opentty" => "--tty",
        other => return other_tip(other).to_owned(),
    };
    let example = with_option_replaced(option, ours).map_or_default(|line| format!(", as in {line}"));
    format!("this option is not supported: use {ours}{example}")
}

fn other_tip(name: &str) -> &'static str {
    match name {
        "l" => "this option is not supported: use -L N to pass up to N lines to each command",
        "transfer" | "transferfile" | "transferfiles" | "tf" | "trc" | "return" | "basefile" | "bf" => {
            "this option is not supported: use --workdir with a directory that the hosts share"
        }
        "onall" | "nonall" => {
            "this option is not supported: make the hosts the jobs, as in --tag ssh {} CMD ::: web1 web2"
        }
        "pipepart" => "this option is not supported: use --pipe CMD < FILE",
        "files" | "outputasfiles" => "this option is not supported: use --results DIR",
        "retryfailed" => "this option is not supported: repeat the command line with --resume-failed",
        "shuf" => "this option is not supported: pipe the jobs through shuf",
        "skipfirstline" => "this option is not supported: pipe the input through tail -n +2",
        "processslotvar" => "this option is not supported: use $PARALLEL_JOBSLOT or {%}",
        name if OTHERS.split(' ').any(|other| other == name) => "this option of GNU parallel is not supported",
        _ => "options of the command follow its name: worker-pool [OPTIONS] CMD [ARG]...",
    }
}
