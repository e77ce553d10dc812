//! Tips for the options of `xargs` and GNU parallel that `worker-pool` does not have.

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

pub(super) fn tip(option: &str) -> &'static str {
    match option.replace('-', "").as_str() {
        "l" => "this option is not supported: use -n N to pass up to N lines to each command",
        "xargs" => "this option is not supported: use -m",
        "quote" => "this option is not supported: use -q",
        "o" | "opentty" => "this option is not supported: use --tty to give the terminal to the jobs",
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
        "skipfirstline" => "this option is not supported: use --header",
        "processslotvar" => "this option is not supported: use $PARALLEL_JOBSLOT or {%}",
        name if OTHERS.split(' ').any(|other| other == name) => "this option of GNU parallel is not supported",
        _ => "options of the command follow its name: worker-pool [OPTIONS] CMD [ARG]...",
    }
}
