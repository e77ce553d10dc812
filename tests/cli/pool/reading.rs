//! Tests how a command is read: which braces are placeholders, when a shell runs, and what an empty value does to a path.

use super::*;
use crate::common::program_dir;

/// Runs a line of bash in a directory with `build/old` and `build/keep`. Also returns the names that are left in `build`.
fn beside_build(line: &str) -> (ProcessResult, String) {
    let dir = tempfile::tempdir().unwrap();
    for name in ["build/old", "build/keep"] {
        fs::create_dir_all(dir.path().join(name)).unwrap();
    }
    let result = run_line(dir.path(), line);
    let left: Vec<_> =
        ["keep", "old"].into_iter().filter(|name| dir.path().join("build").join(name).exists()).collect();
    (result, left.join(" "))
}

#[test]
fn parameter_in_braces_belongs_to_the_inner_shell() {
    for arguments in [
        r#"-n 1 -I{} bash -c 'rm -r "./build/${1}"' _ {}"#,
        r#"-L 1 env sh -ec 'rm -r "./build/${1}"' _"#,
        r#"--csv flock lock -c 'set -- {1}; rm -r "./build/${1}"'"#,
        r#"/bin/bash -c 'rm -r "./build/${1}"' _ {} ::: old"#,
        r#"--header bash -c 'dir=$1; rm -r "./build/${dir}"' _ {dir} ::: dir old"#,
        r#"-n 1 'sh -c "rm -r ./build/\${""1}" _ {}'"#,
    ] {
        if arguments.contains("flock") && !crate::common::has(&["flock"]) {
            continue;
        }
        let (result, left) = beside_build(&format!("echo old | worker-pool {arguments}"));
        assert_eq!((result.code, &*left), (Some(0), "keep"), "{arguments}: {}", result.stderr);
    }
    run_pool("a", &["-n1", "echo", "rm build/${1}", "{}"]).expect(2).expect_stderr(&["${1} can mean a value"]);
    assert_eq!(run_pool("a", &["bash", "-c", "echo ${#}", "_", "x"]).expect(0).stdout, "2\n");
}

#[test]
fn empty_name_in_a_path_is_refused_before_the_first_job() {
    for arguments in [
        "rm -rf ./build/{/} ::: old src/a/",
        "rm -rf ./build/{/.} ::: old .gitignore",
        "rm -rf {.} ::: build/old build/.gitignore",
        "rm -rf ./build/{} ::: old ''",
        "-X rm -rf ./build/{} ::: old ''",
        "-I @ rm -rf ./build/@/ ::: old ''",
        "rm -rf {1}{2} ::: build/ ::: old ''",
        "--csv --header rm -rf ./build/{dir} ::: dir,size old,1 ,1",
        "--keep-blank -a <(echo) sh -c 'rm -rf ./build/{}; true'",
        "'rm -rf \"./build/{}\"/*' ::: old ''",
        "'cd build && rm -rf {}*' ::: old ''",
        "'cd build && cd {/} && rm -rf ./*' ::: old src/a/",
        "-N0 --shell 'rm -rf ./build/{}' ::: old",
        "'rm -rf ./build/{/}*p' ::: old src/a/",
        r#"-q bash -c 'rm -rf "./build/${1}"' _ {/} ::: old src/a/"#,
        r#"-n1 -I{} bash -c 'rm -rf "./build/${1}"' _ {} ::: old ''"#,
        r#"-0 -n1 bash -c 'rm -rf "./build/$1"' _ ::: old ''"#,
        r#"sh -c 'dir="$1"; cd build; rm -rf ./"${dir}"/*' _ ::: old ''"#,
        "--csv --shell 'rm -rf ./build/$2 {1}' ::: x,old y,",
        "-C, 'd={2}; rm -rf ./build/$d' ::: x,old y,",
        "clean ::: x ::: old ''",
        "'echo ./build/{} | xargs rm -rf' ::: old ''",
        "ls {}/tmp ::: ''",
        "ls ./build/.{} ::: ''",
        "--results out/{/} echo ::: old a/",
    ] {
        let function = "clean() { rm -rf ./build/$2; }; export -f clean";
        let (result, left) = beside_build(&format!("{function}; worker-pool {arguments}"));
        assert_eq!((result.code, &*left), (Some(6), "keep old"), "{arguments}: {}", result.stderr);
        result.expect_stderr(&["gives an empty name", "--allow-empty"]);
    }
}

#[test]
fn other_empty_value_runs_with_a_warning() {
    for (arguments, wanted) in [
        (&["env", "echo", "out/{/.}.txt", ":::", ".git"][..], "out/.txt\n"),
        (&["env", "echo", "out{}/x", ":::", ""], "out/x\n"),
        (&["echo", "out/{}", ":::", ""], "out/\n"),
        (&["-C,", "sh", "-c", "env echo out/$1 $2", "_", "{1}", "{2}", ":::", "a,"], "out/a\n"),
        (&["echo https://h.example/{}", ":::", ""], "https://h.example/\n"),
        (&["dir=out; echo $dir/x{}", ":::", ""], "out/x\n"),
        (&["sh", "-c", "echo out/${1:-x} out/$1.log", "sh", ":::", ""], "out/x out/.log\n"),
    ] {
        assert_eq!(run_pool("", arguments).expect(0).expect_stderr(&["has an empty value for {"]).stdout, wanted);
    }
    assert_eq!(run_pool("", &["env", "echo", "out/{.}", ":::", "a/"]).expect(0).stderr, "");
}

#[test]
fn own_placeholder_switches_the_guessing_off() {
    for (option, job) in [("-I{}", "{}"), ("-I@", "@")] {
        for text in ["%AC{1}", "{2}", "{=a=}", "find -exec"] {
            assert_eq!(run_pool("a", &[option, "echo", text, job]).expect(0).stdout, format!("{text} a\n"));
        }
        let named = run_pool("name\na", &[option, "--header", "echo", r"\emph{word}", "{name}"]).expect(0);
        assert_eq!(named.stdout, "\\emph{word} a\n");
        run_pool("name\na", &[option, "--header", "echo", "{nmae}"]).expect(2).expect_stderr(&["no column {nmae}"]);
    }
}

#[test]
fn one_word_with_blanks_runs_in_a_shell() {
    let job = "it's  $(touch ran) *";
    for script in [
        "printf %s {} | cat",
        "printf %s",
        "printf %s '{}'",
        "[[ {} ]] && cat <(printf %s \"{}\")",
        "sh -c 'printf %s {}'",
        "sh -c 'printf %s \"{}\"'",
        "printf\t%s\t{}\n",
    ] {
        let dir = tempfile::tempdir().unwrap();
        let result = run_pool_in(dir.path(), job, &[script]).expect(0);
        assert_eq!((&*result.stdout, &*result.stderr), (job, ""), "{script}");
        assert_eq!(dir.path().read_dir().unwrap().count(), 0, "{script}");
    }
    assert_eq!(run_pool("a\nb\n", &["--pipe", "cat | wc -l"]).expect(0).stdout.trim_start_matches(' '), "2\n");
    run_pool("a", &["echo $'{}\\n'"]).expect(2).expect_stderr(&["single quotes"]);
}

#[test]
fn one_word_that_names_a_file_is_a_program() {
    let line = "mkdir bin; printf '#!/bin/sh\\necho $1' >'bin/my tool'; chmod +x bin/*
        PATH=bin:$PATH worker-pool 'my tool' ::: a; worker-pool --workdir bin './my tool' ::: b";
    assert_eq!(run_line(program_dir().path(), line).expect(0).stdout, "a\nb\n");
}

#[test]
fn sourced_file_does_not_get_the_values() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("activate"), "printf '%s ' $#").unwrap();
    for (arguments, wanted) in [
        (&["source ./activate && echo {} {/}"][..], "0 a/b b\n"),
        (&["source ./activate && echo"], "0 a/b\n"),
        (&["source ./activate; source ./activate {} x; echo {#}"], "0 2 1\n"),
        (&["source ./activate; echo {} | awk '{print $1}'"], "0 a/b\n"),
        (&["--shell", ". ./activate; sh -c \"echo {}\""], "0 a/b\n"),
        (&["--shell", ". ./activate; eval 'echo $1' # {}"], "1 a/b\n"),
        (&["--shell", ". ./activate; for v do echo $v; done # {}"], "1 a/b\n"),
    ] {
        assert_eq!(run_pool_in(dir.path(), "a/b", arguments).expect(0).stdout, wanted, "{arguments:?}");
    }
}

#[test]
fn logged_script_that_kept_its_parameters_is_skipped() {
    let line = r#"touch activate; worker-pool --joblog log true ::: x
        printf '2\t:\t1.0\t0.1\t0\t0\t0\t0\t%s\n' "sh -c '_wp1=\${1}; . ./activate; echo \"\${_wp1?}\"' sh a" >> log
        worker-pool --joblog log --resume --shell '. ./activate; echo {}' ::: a b"#;
    assert_eq!(run_line(tempfile::tempdir().unwrap().path(), line).expect(0).stdout, "b\n");
}

#[test]
fn text_that_gnu_parallel_would_interpret_is_refused() {
    let go = |words: &str| run_pool("a", &["--dry-run"].into_iter().chain(words.split(',')).collect::<Vec<_>>());
    let stderr = |words: &str| go(words).expect(0).stderr;
    for words in [
        "bash,job.sh,{},>,out",
        "awk,-f,x,{},|,wc",
        "tr,a,b,<,{}",
        "echo,>out/{}",
        "echo,{},2>>log",
        "echo,{}>{.}.out",
        "echo,{};,touch,x",
        "cd,x,&& ls",
        "echo,{},| wc -l",
        "echo,{} > out",
        "echo,>out",
        "ls,{}/*.txt",
        "cp,{},~/out",
        "cp,{},out/$name/{}",
        "cp,{},${out}",
        "echo,$(date)",
        "mv,{},\"{}.bak\"",
        "echo,'a'",
        "curl,http://h/{}&&ls",
        "echo,`date`",
        "bash,job.sh,$HOME",
        "ls,-d,|,wc",
        "wc,-c,<,{}",
        "touch,{}{1..3}",
        "sh,-c,ls,>,out",
        "A=1,env",
        "ls,{}?.txt",
        "cat,<{}>out",
        "cd,{}",
        "echo,a;,gzip,{}",
        "mkdir,-p,out;,sed,p",
        "awk,'{print}'",
    ] {
        assert!(go(words).expect(2).stderr.contains("add --shell=bash"), "{words}");
    }
    for words in [
        "sh,-c,a {}; b > c",
        "ssh,h,a | b",
        "--,tr,|,;",
        "awk,{print $1}",
        "grep,(a|b)$",
        "printf,<%s>",
        "echo,<{}>",
        "find,{},-exec,true,;",
        "grep,a|b.*",
        "sed,s/a/&&/",
        "echo,{},a;",
        "sort,-t;,{}",
        "psql,-c,select 1;,{}",
        "sed,1d;,{}",
        "nice,/bin/gawk,n++;,{}",
        "awk,$NF > 1",
        "python3,-c,import os; print('{}')",
        "perl,-ne,print;,{}",
        r"find,{},-exec,true,\;,-print",
        "ssh,h,uptime;,df",
        "--,echo,a;,b",
    ] {
        assert_eq!(stderr(words), "", "{words}");
    }
    assert!(stderr("echo,:::,a\nb").contains("GNU parallel would split"));
    assert_eq!(stderr("-0,echo,:::,a\nb"), "");
}

#[test]
fn program_does_not_change_the_meaning_of_a_number() {
    for program in ["echo", "grep -E", "git", "mv"] {
        let go = |options: &[&str], word| {
            run_pool("7", &[&["--dry-run"], options, &[&format!("{program} {word} {{}}")]].concat())
        };
        go(&[], "a{1}").expect(2).expect_stderr(&["{1} can mean the line"]);
        go(&[], "a{2}").expect(2).expect_stderr(&["uses {2}", "-I {}"]);
        assert!(go(&["-I{}"], "a{1}").expect(0).stdout.contains("a{1}"));
        assert!(go(&["-n1"], "a{1}").expect(0).stdout.contains(r#"a"${1}""#));
    }
}

#[test]
fn only_bash_opens_single_quotes() {
    run_pool("1", &["--shell=sh", "awk 'BEGIN{print {}}'"]).expect(2).expect_stderr(&["single quotes"]);
}

#[test]
fn named_bash_gets_the_same_script_as_the_implicit_one() {
    for script in ["grep 'x{}' f", "sh -c 'echo {}'", "echo {} $1", "source bin/activate; ls {} &> log"] {
        let implicit = run_pool("it's", &["--dry-run", script]).expect(0);
        let named = run_pool("it's", &["--dry-run", "--shell=bash", script]).expect(0);
        assert_eq!((named.stdout, named.stderr), (implicit.stdout, implicit.stderr));
    }
}

#[test]
fn job_in_an_ssh_login_does_not_read_bashrc() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join(".bashrc"), "echo again").unwrap();
    for words in [&["echo {} $SSH_CLIENT"][..], &["env", "bash", "-c", "echo $0 $SSH_CLIENT"]] {
        let mut command = pool(words);
        command.env("HOME", dir.path()).env("SSH_CLIENT", "client").env("SHLVL", "0");
        assert_eq!(run_with(command, "a").expect(0).stdout, "a client\n");
    }
}

#[test]
fn parameter_beside_a_sourced_file_gets_a_warning() {
    let script = "source /dev/null; f() { echo $1; }; f {}";
    assert_eq!(run_pool("a", &[script]).expect(0).expect_stderr(&["empty in GNU parallel"]).stdout, "a\n");
    for script in ["f() { echo $1; }; f {}", "echo {} | awk '{print $1}'", "trap 'echo $PWD' EXIT; echo {}"] {
        assert_eq!(run_pool("a", &[script]).expect(0).stderr, "", "{script}");
    }
}

#[test]
fn escaped_braces_reach_find_without_a_shell() {
    for end in ["+", r"'\;'"] {
        let (result, _) =
            beside_build(&format!(r"worker-pool find {{}} -name old -exec echo '\{{\}}' {end} ::: build"));
        assert_eq!((&*result.stdout, &*result.stderr), ("build/old\n", ""));
    }
    assert_eq!(run_pool("a", &["echo", "-exec", r"\{\}"]).expect(0).stdout, "-exec \\{\\} a\n");
}

#[test]
fn empty_name_is_explained_and_can_be_allowed() {
    for (arguments, message, wanted) in [
        (&["env", "echo", "out/{/}", ":::", "a/"][..], "remove the slash at the end", "out/\n"),
        (&["-C,", "sh", "-c", "echo rm out/$2", "sh", ":::", "y,"], "job 1 (y ''): {} gives", "rm out/\n"),
    ] {
        run_pool("", arguments).expect(6).expect_stderr(&[message]);
        let allowed = run_pool("", &[&["--allow-empty"], arguments].concat()).expect(0);
        assert_eq!((&*allowed.stdout, &*allowed.stderr), (wanted, ""));
    }
}

#[test]
fn directory_of_a_bare_name_within_a_path_is_refused() {
    let piped = run_pool("y\na/x", &["env", "echo", "out/{//}"]).expect(1);
    assert_eq!(piped.expect_stderr(&["job 1 (y): the value has no directory"]).stdout, "out/a\n");
    assert_eq!(run_pool("", &["env", "echo", "out/{//}", ":::", "a/x", "y"]).expect(6).stdout, "");
    assert_eq!(run_pool("y", &["--allow-empty", "env", "echo", "out/{//}"]).expect(0).stdout, "out/.\n");
    assert_eq!(run_pool("y", &["env", "echo", "{//}/out"]).expect(0).stdout, "./out\n");
}
