//! Tests job lists with blank lines, other encodings, CSV and headers.

use super::*;

fn printed(jobs: impl Into<Vec<u8>>, arguments: &[&str]) -> ProcessResult {
    run_pool(jobs, &[&["-k"], arguments, &["printf", "<%s>"]].concat())
}

#[test]
fn blank_lines_are_skipped_by_default() {
    let list = "\na\n \t\r\nb\n\n";
    assert_eq!(printed(list, &[]).expect(0).stdout, "<a><b>");
    assert_eq!(printed(list, &["--keep-blank"]).expect(0).stdout, "<><a>< \t><b><>");
    assert_eq!(printed(list, &["-n", "0"]).expect(0).stdout, "<>".repeat(5));
    assert_eq!(printed("a\0\0", &["-0"]).expect(0).stdout, "<a><>");
    assert_eq!(run_pool("", &["printf", "<%s>", ":::", ""]).expect(0).stdout, "<>");
}

#[test]
fn failure_percentage_ignores_blank_input_lines() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("jobs"), "code\n1\n\n\n\n0\n").unwrap();
    let arguments = ["-j1", "-a", "jobs", "--header", "--halt", "soon,fail=50%", "--json", "--shell", "exit {code}"];
    assert_eq!(jobs_and_summary(&run_pool_in(dir.path(), "", &arguments).expect(1)).1["halted"], true);
}

#[test]
fn saved_list_gives_the_jobs_of_the_clean_one() {
    let utf16 = |unit: fn(u16) -> [u8; 2]| "\u{feff}a\r\né\r\n".encode_utf16().flat_map(unit).collect();
    let joined = "\u{feff}a\n\u{feff}é\n".into();
    for list in [Vec::from("a\r\né\r\n"), joined, utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
        for arguments in [&[][..], &["--csv"]] {
            let result = printed(list.clone(), arguments).expect(0);
            assert_eq!((&*result.stdout, &*result.stderr), ("<a><é>", ""), "{list:?}");
        }
    }
    assert_eq!(printed("\u{feff}a\r\0", &["-0"]).expect(0).stdout, "<\u{feff}a\r>");
}

#[test]
fn list_in_a_doubtful_form_is_refused_before_any_job_runs() {
    let nul = ["UTF-16 without a byte-order mark", "use -0"];
    for (list, cause) in [("a\0\n\0", &nul[..]), ("a\0b\0", &nul), ("a\rb\r\n", &["carriage return alone"])] {
        assert_eq!(printed(list, &[]).expect(6).expect_stderr(cause).stdout, "");
    }
    printed("a\nb\rc\r", &[]).expect(6).expect_stderr(&["line 2 ends with a carriage return alone"]);
}

#[test]
fn csv_fields_can_contain_commas_quotes_and_newlines() {
    let list = "\u{feff}\"1 big, 2 small\",\"2\"\"x4\"\"\", 3\r\n\r\n\"a\n\nb\",\r\n";
    assert_eq!(printed(list, &["--csv"]).expect(0).stdout, "<1 big, 2 small><2\"x4\">< 3><a\n\nb><>");
    assert_eq!(printed("1,5;\"a;b\"", &["--csv", "--colsep", ";"]).expect(0).stdout, "<1,5><a;b>");
    printed("a\n\"b\nc\n", &["--csv"]).expect(6).expect_stderr(&["the record in line 2 has no closing quote"]);
    printed("", &["--csv", "--colsep", " +"]).expect(2).expect_stderr(&["one character"]);
}

#[test]
fn header_line_provides_column_names() {
    let echo =
        |list: &str, arguments: &[&str]| run_pool(list, &[arguments, &["-k", "echo", "{size}", "{file/.}"]].concat());
    assert_eq!(echo("file,size\nx/a.png,1\nb,2\n", &["--csv", "--header"]).expect(0).stdout, "1 a\n2 b\n");
    assert_eq!(echo("file\tsize\na\t1\n", &["--header", ":"]).expect(0).stdout, "1 a\n");
    let short = echo("file,size\na,1\nb\n", &["--csv", "--header"])
        .expect(6)
        .expect_stderr(&["1 in line 3, but 2 in the header"]);
    assert_eq!(short.stdout, "1 a\n");
    let wrong = echo("file;size\na;1\n", &["--csv", "--header"]).expect(2).expect_stderr(&["separated by semicolons"]);
    assert_eq!(wrong.stdout, "");
    let sources = ["-k", "--header", ":", "echo", "{b}-{a}", "--header", ":", ":::", "a", "1", "2", ":::", "b", "x"];
    assert_eq!(run_pool("", &sources).expect(0).stdout, "x-1 --header :\nx-2 --header :\n");
    assert_eq!(run_pool("a\n", &["echo", "--header", ":"]).expect(0).stdout, "--header : a\n");
}

#[test]
fn empty_row_is_not_a_job() {
    let list = "a,b\r\n,\r\n\"\",\"\"\r\n\"\"\r\n , \r\nc,d\r\n";
    assert_eq!(printed(list, &["--csv"]).expect(0).stdout, "<a><b><c><d>");
    assert_eq!(printed(format!(",\n{list}"), &["--csv", "--header"]).expect(0).stdout, "<c><d>");
    assert_eq!(printed("a;b\n;\n", &["--colsep", ";"]).expect(0).stdout, "<a><b>");
    assert_eq!(printed(",\n", &["--csv", "--keep-blank"]).expect(0).stdout, "<><>");
}

#[test]
fn csv_in_another_form_gives_the_same_jobs() {
    for list in [
        "name,size\n\"a, b\",1\n",
        "\u{feff}sep=;\r\nname;size\r\na, b;1\r\n",
        "name, size\n\"a, b\", \"1\"\n",
        "name , size\n\"a, b\", 1 \n",
    ] {
        let result = run_pool(list, &["--csv", "--header", "printf", "<%s>", "{name}", "{size}"]).expect(0);
        assert_eq!((&*result.stdout, &*result.stderr), ("<a, b><1>", ""), "{list}");
    }
}

#[test]
fn ambiguous_csv_is_rejected_with_its_cause() {
    let dir = tempfile::tempdir().unwrap();
    let numbered = &["echo", "{1}"][..];
    let named = &["--header", "echo", "{New name}"][..];
    for (list, command, code, cause) in [
        ("a;1,5\nb;2\n", numbered, 6, "line 1 seems to be separated by semicolons (add --colsep ';'"),
        ("Report\na\t1\n", numbered, 6, "line 2 seems to be separated by tabs"),
        ("a,1\rb,2\r", numbered, 6, "a carriage return alone"),
        ("Report,\n\nNew name,b\nx,y\n", named, 2, "line 1 looks like a title"),
        ("Report,\nname,b\nx,y\n", &["--header", "echo", "{1}"], 2, "line 1 looks like a title"),
        ("New Name,b\nx,y\n", named, 2, "no column {New name}, but it has {New Name}"),
        ("a,b\nx,y\n", named, 2, "no column {New name}, only {a} {b}"),
        ("a,b\nx,y\n", &["--header", "echo", "{Size(MB)}"], 2, "no column {Size(MB)}"),
        ("a,b\nx,y\n", &["--header", "echo", "{for sale}"], 2, "no column {for sale}"),
        ("a,b\nx,y\n", &["--header", "echo", "{New, name}"], 2, "no column {New, name}"),
        ("New name,b\nx,y\nNew name,b\n", named, 6, "line 3 repeats the header"),
        ("New name,b\nx,y\nz\n", named, 6, "1 in line 3, but 2 in the header"),
        ("dir,b\nx,y\n", &["echo", "build/{dir}"], 6, "add --header"),
    ] {
        fs::write(dir.path().join("list"), list).unwrap();
        let result = run_pool_in(dir.path(), "", &[&["--csv", "-a", "list"], command].concat());
        assert_eq!(result.expect(code).expect_stderr(&[cause]).stdout, "", "{list}");
    }
    assert_eq!(printed("a;b\n", &["--csv", "--colsep", ","]).expect(0).stdout, "<a;b>");
    assert_eq!(run_pool("name,\na,b\n", &["--csv", "--header", "echo", "{name}"]).expect(0).stdout, "a\n");
}

#[test]
fn doubtful_row_runs_with_one_warning() {
    for (list, arguments, warning) in [
        ("a\n\nb\n\nc\n", &["-n2", "true"][..], "line 2 is blank and is skipped"),
        ("\"a\",b\n\"c\",d\n", &["-C,", "true"], "line 1 has a column in quotes"),
        ("Report,\na,b\n", &["--csv", "true"], "line 1 looks like a title"),
        ("a,b\nc, d\ne, f\n", &["--csv", "true"], "line 2 has blanks around a value"),
        ("a,b\nc,\nd,\n", &["--csv", "true", "{2}"], "job 2 (c '') has an empty value for {2}"),
    ] {
        assert_eq!(run_pool(list, arguments).expect(0).expect_stderr(&[warning]).stderr.lines().count(), 1, "{list}");
    }
    assert_eq!(run_pool("a\nb\n\n", &["-n2", "true"]).expect(0).stderr, "");
}
