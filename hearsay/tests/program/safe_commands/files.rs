//! Tests that `put`, `exec` and batches neither expose nor erase files, and lose no output in silence.

use std::fs;

use hearsay_testing::until;

use crate::jobs::Demo;

#[test]
fn a_copy_is_never_more_readable_than_its_source() {
    let demo = Demo::up("1");
    demo.bash_ok(
        "echo key >private; echo key >group; printf 'k\\0y' >binary; echo text >public
         chmod 600 private binary; chmod 640 group; chmod 644 public; mkdir copies",
    );

    let modes = demo.bash_ok(
        r#"for name in private group binary public; do hearsay put $name $PWD/copies/ --on h1 -q; done
           echo key | hearsay put - $PWD/copies/piped --on h1 -q
           printf '[[stage]]\non = "h1"\nfile = { from = "private", to = "%s" }\n' $PWD/copies/job >job.toml
           hearsay job submit job.toml -q
           cd copies; stat -c %a private group binary public piped job"#,
    );
    assert_eq!(modes, "600\n640\n600\n644\n600\n600\n");

    // Making an existing file private could lock out the program that reads it.
    for source in ["private", "group", "binary", "private --dry-run"] {
        let put = format!("hearsay put --on h1 {source} $PWD/copies/public");
        demo.assert_fails(&put, 1, "or --mode 644");
    }
    demo.bash_ok("mkdir site; cp -p private site/public; echo new >site/other");
    demo.assert_fails(
        "hearsay put site $PWD/copies --on h1",
        1,
        "choose with --preserve or --mode",
    );
    assert_eq!(demo.bash_ok("cat copies/public; test ! -e copies/other"), "text\n");

    let modes = demo.bash_ok(
        "echo edited | hearsay put - $PWD/copies/public --on h1 -q; stat -c %a copies/public
         hearsay put private $PWD/copies/public --mode 640 --on h1 -q; stat -c %a copies/public",
    );
    assert_eq!(modes, "644\n640\n");
}

#[test]
fn missing_or_unused_input_erases_nothing() {
    let demo = Demo::up("1");
    demo.bash_ok("echo old >file; echo new >new");

    for (line, code, text) in [
        ("hearsay put <(false) $PWD/file --on h1", 1, "gave no content"),
        ("false | hearsay put /dev/stdin $PWD/file --on h1", 1, "gave no content"),
        ("hearsay put - $PWD/file --on h1 </dev/null", 1, "gave no content"),
        ("false | hearsay artifact add -", 1, "gave no content"),
        (
            "mkdir build; hearsay put build $PWD --delete --on h1",
            1,
            "nothing to copy",
        ),
        (
            "touch build/.keep; hearsay put build $PWD --delete --exclude .keep --on h1",
            1,
            "nothing to copy",
        ),
        (
            "false | hearsay exec --on h1 --stdin -- tee $PWD/file",
            1,
            "gave no content",
        ),
        ("echo new | hearsay exec --on h1 -- tee $PWD/file", 2, "add --stdin"),
        ("hearsay exec --on h1 -- tee $PWD/file <new", 2, "add --stdin"),
        (
            "(sleep 1; echo new) | timeout 60 hearsay exec --on h1 -- tee $PWD/file",
            2,
            "add --stdin",
        ),
        (
            "cat new | hearsay batch run --on h1 --count 1 -- tee $PWD/file",
            2,
            "add --stdin",
        ),
    ] {
        demo.assert_fails(line, code, text);
        assert_eq!(fs::read_to_string(demo.0.path("file")).unwrap(), "old\n", "{line}");
    }

    let looped = "seq 2 | while read n; do hearsay exec -n --on h1 -q --shell \"echo $n >>$PWD/seen\"; done; cat seen";
    assert_eq!(demo.bash_ok(looped), "1\n2\n");
    assert_eq!(demo.bash_ok("hearsay put /dev/null $PWD/file --on h1 -q; cat file"), "");

    // A program such as cron gives its children a pipe that carries nothing.
    let mut from_program = demo.bash_command("hearsay exec --on h1 -- true");
    assert!(
        from_program
            .stdin(std::process::Stdio::piped())
            .output()
            .unwrap()
            .status
            .success()
    );
}

#[test]
fn an_ambiguous_env_file_fails_its_task() {
    let demo = Demo::up("1");
    for line in [r#"A="{"id":7}""#, "PW=abc #rotated"] {
        demo.0.write("env", &format!("B=1\n{line}\n"));
        demo.assert_fails(
            "hearsay exec --on h1 --env-file $PWD/env -- touch $PWD/ran",
            1,
            "env:2: ",
        );
    }
    assert!(!demo.0.path("ran").exists());
}

#[test]
fn truncated_output_exits_with_4() {
    let demo = Demo::up("1");
    // With -q the output is not asked for, so none is missing.
    demo.bash_ok("hearsay exec --on h1 -q --shell 'yes $(seq -s _ 9999) | head -c 40000000'");

    for flags in ["", "--group", "--host h1"] {
        demo.assert_fails(&format!("hearsay job log 1 {flags} >/dev/null"), 4, "on h1 is missing");
    }
    demo.assert_fails("hearsay job follow 1 >/dev/null", 4, "on h1 is missing");
}

#[test]
fn a_daemon_survives_its_first_write_and_commands_get_default_signals() {
    // A shell ignores SIGINT and SIGQUIT for a command that it starts with `&`.
    let demo = Demo(crate::support::Sandbox::new(0));
    demo.bash_ok("hearsay demo up 1 & wait $!");
    demo.assert_fails(
        "hearsay exec --on h1 --shell 'ulimit -c 0; kill -QUIT $$'",
        1,
        "by signal 3",
    );

    let daemon = "until [ -e $PWD/go ]; do sleep 0.1; done; echo late && touch $PWD/survived";
    let output = demo.bash_ok(&format!(
        "hearsay exec --on h1 --shell \"nohup sh -c '{daemon}' &\"; touch go"
    ));
    assert!(!output.contains("warning"), "{output}");
    until("the daemon's file", || demo.0.path("survived").exists());
}

#[test]
fn a_replaced_schedule_keeps_its_times_and_an_undeclared_name_is_refused() {
    let demo = Demo::up("1");
    demo.0
        .write("job.toml", "[[stage]]\non = 'h1'\nexec.command = ['true']\n");
    let cron = |flags: &str| {
        let shown = demo.bash_ok(&format!("hearsay schedule add backup --job job.toml --json {flags}"));
        serde_json::from_str::<serde_json::Value>(&shown).unwrap()["cron"].to_string()
    };
    assert_eq!(
        ["--cron '0 3 * * *' --zone UTC", "--replace", "--replace --no-cron"].map(cron),
        [r#""0 3 * * *""#, r#""0 3 * * *""#, "null"]
    );

    demo.0.write(
        "wide.toml",
        "parameters.hosts = 'all'\n[[stage]]\non = '{{hosts}}'\nexec.command = ['true']\n",
    );
    demo.bash_ok("hearsay schedule add narrow --job wide.toml --param hosts=h1");
    demo.assert_fails(
        "hearsay schedule add narrow --job wide.toml --replace",
        1,
        "would get its default",
    );

    demo.0.write(
        "typo.toml",
        "[[stage]]\non = 'h1'\nexec.command = ['echo', '{{svc}}']\n",
    );
    demo.assert_fails(
        "hearsay schedule add typo --job typo.toml",
        2,
        "typo.toml:3: `{{svc}}` is not declared",
    );

    // The braces in a local file are its own text, also after an edit of the schedule.
    demo.0.write("script.sh", "echo '{{svc}}'\n");
    demo.0
        .write("script.toml", "[[stage]]\non = 'h1'\nexec.script_file = 'script.sh'\n");
    let output = demo.bash_ok(
        "hearsay schedule add script --job script.toml; hearsay schedule edit script --on all
         hearsay schedule run script",
    );
    assert!(output.contains("h1  {{svc}}\n"), "{output}");
}
