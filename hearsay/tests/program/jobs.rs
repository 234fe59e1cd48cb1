//! Tests jobs from the command line, on the hosts of `hearsay demo`.

use std::fs;
use std::io::Read as _;
use std::path::Path;
use std::process::Stdio;

use hearsay_testing::until;

use crate::following::stop_process;
use crate::support::{CommandOutput, Sandbox, hearsay};

const EXAMPLE_JOBS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/jobs");

/// A demo (a server and the hosts `h1`, `h2` … as local processes) that is shut down when it is dropped. The field is
/// the temporary folder that holds the demo's files and its login.
pub(crate) struct Demo(pub(crate) Sandbox);

impl Demo {
    /// Starts a demo with the given number of hosts.
    pub(crate) fn up(hosts: &str) -> Self {
        // The number selects the sandbox's loopback addresses, 127.0.N.x, which a demo does not use.
        let network = 0;
        let demo = Self(Sandbox::new(network));
        let ended = demo.run(&["demo", "up", hosts]);
        assert_eq!(ended.code, Some(0), "{ended:?}");
        demo
    }

    /// Runs `hearsay` with the demo's login, and waits until it exits.
    pub(crate) fn run(&self, arguments: &[&str]) -> CommandOutput {
        hearsay(arguments)
            .env("HEARSAY_LOGIN", self.0.path("login.toml"))
            .output()
            .unwrap()
            .into()
    }

    /// Runs a command that must succeed without writing to standard error, and returns its standard output.
    pub(crate) fn run_ok(&self, arguments: &[&str]) -> String {
        let ended = self.run(arguments);
        assert_eq!(
            (ended.code, ended.stderr.as_str()),
            (Some(0), ""),
            "{arguments:?}: {ended:?}"
        );
        ended.stdout
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        self.run(&["demo", "down"]);
    }
}

/// Returns the rows of the task table in the output of `job show`.
fn task_rows(shown: &str) -> impl Iterator<Item = &str> {
    shown.lines().skip(2).take_while(|line| !line.is_empty())
}

#[test]
fn hosts_share_a_computation_and_get_files() {
    let demo = Demo::up("6");

    let primes = demo.run_ok(&["job", "submit", &format!("{EXAMPLE_JOBS}/primes.toml")]);
    let counts = primes
        .lines()
        .filter_map(|line| line.strip_prefix('h')?.split_once("  ")?.1.parse::<u32>().ok());
    let counts: Vec<u32> = counts.collect();
    // There are 664,579 primes below 10 million.
    assert_eq!((counts.len(), counts.iter().sum::<u32>()), (6, 664_579), "{primes}");

    // The other examples get only a dry run, because they need services that this machine may not have.
    for (host, label) in [("h1", "role=front"), ("h2", "role=front"), ("h3", "role=database")] {
        demo.run_ok(&["host", "label", host, label]);
    }

    for entry in fs::read_dir(EXAMPLE_JOBS).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "toml") {
            demo.run_ok(&["job", "submit", "--dry-run", path.to_str().unwrap()]);
        }
    }

    let plan = demo.run_ok(&["job", "submit", "--dry-run", &format!("{EXAMPLE_JOBS}/configure.toml")]);
    assert_eq!(plan, "1 file  h1 h2\n2 exec  h1 h2\n");

    let new = demo.0.write("new", "a\nB\n");
    let old = demo.0.write("old", "a\nb\n");
    let put = ["put", &new, &old, "--on", "h1", "--check", "exit 4"];
    let change = demo.run_ok(&[&put[..], &["--dry-run"]].concat());
    assert!(
        change.contains("\nh1  -b\nh1  +B\n") && fs::read_to_string(&old).unwrap() == "a\nb\n",
        "{change}"
    );

    let failed = demo.run(&put);
    assert_eq!(failed.code, Some(1));
    let reason = format!("h1  FAILED  the check ended with exit code 4: {old} is as before\n");
    assert!(failed.stdout.ends_with(&reason), "{failed:?}");

    // This check appends to the target before it fails. The rollback must keep that edit in another file.
    let raced = demo.run(&[&put[..6], &[format!("echo theirs >>{old}; false").as_str()]].concat());
    let (_, kept) = raced
        .stdout
        .lines()
        .find_map(|line| line.split_once("during the check is in "))
        .unwrap();
    assert_eq!(
        [kept, &old].map(|file| fs::read_to_string(file).unwrap()),
        ["a\nB\ntheirs\n", "a\nb\n"]
    );

    // The first five arguments are the same command without `--check`.
    demo.run_ok(&put[..5]);
    assert_eq!(fs::read_to_string(&old).unwrap(), "a\nB\n");

    let missing = demo.0.write(
        "job.toml",
        "[[stage]]\non = 'h1'\nfile = { from = 'none', to = '/a' }\n",
    );
    let ended = demo.run(&["job", "submit", &missing]);
    let path = Path::new(&missing).with_file_name("none");
    assert_eq!(
        ended.stderr,
        format!(
            "hearsay: cannot read {}: No such file or directory (os error 2)\n",
            path.display()
        )
    );
}

#[test]
fn a_job_ends_with_its_reader_and_a_log_goes_on_after_a_restart() {
    let demo = Demo::up("1");

    let mut exec = hearsay(&[
        "exec",
        "--on",
        "h1",
        "--",
        "sh",
        "-c",
        "echo a; sleep 1; echo b; sleep 60",
    ])
    .env("HEARSAY_LOGIN", demo.0.path("login.toml"))
    .stdout(Stdio::piped())
    .spawn()
    .unwrap();

    let mut line = [0; 6];
    // The pipe is closed after the first line, so the program cancels the job when it prints the second one.
    exec.stdout.take().unwrap().read_exact(&mut line).unwrap();
    assert_eq!((&line, exec.wait().unwrap().code()), (b"h1  a\n", Some(1)));
    until("the cancelled job to end", || {
        demo.run(&["job", "show", "1"]).stdout.contains(" CANCELED by admin")
    });

    let job = demo.0.write(
        "job.toml",
        "[[stage]]\non = 'h1'\nexec.command = ['sh', '-c', 'for i in 1 2 3 4 5 6 7 8; do echo $i; sleep 0.5; done']\n",
    );
    let login = demo.0.path("login.toml");
    let start = |arguments: &[&str]| {
        hearsay(arguments)
            .env("HEARSAY_LOGIN", &login)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap()
    };

    let json_submit = start(&["--json", "job", "submit", &job]);
    until("the job", || demo.run(&["job", "show", "2"]).stdout.contains("RUNNING"));
    let mut log = start(&["job", "log", "2", "--follow"]);
    let mut beginning = [0; 4];
    log.stdout.as_mut().unwrap().read_exact(&mut beginning).unwrap();
    assert_eq!(&beginning, b"1\n2\n");

    stop_process(&demo, "server");
    demo.run_ok(&["demo", "up", "1"]);

    assert_eq!(
        CommandOutput::from(log.wait_with_output().unwrap()).stdout,
        "3\n4\n5\n6\n7\n8\n"
    );
    let ended = CommandOutput::from(json_submit.wait_with_output().unwrap());
    let job: serde_json::Value = serde_json::from_str(&ended.stdout).unwrap();
    assert_eq!(
        (&job["id"], &job["state"], ended.code),
        (&2.into(), &"SUCCESSFUL".into(), Some(0))
    );
}

#[test]
fn a_job_shows_what_it_waits_for_and_is_retried_from_the_stage_that_failed() {
    let demo = Demo::up("2");
    let ready_file = demo.0.path("ready");
    // Stage 2 blocks until the file `ready.1` exists, and then succeeds only if the file `ready` exists too.
    let job = format!(
        "exclusive = true
        [[stage]]
        on = 'all'
        exec.command = ['true']
        [[stage]]
        on = 'all'
        parallel = 1
        exec.command = ['sh', '-c', 'echo $HEARSAY_INDEX; until test -e {0}.1; do sleep 0.1; done; test -e {0}']
        [[stage]]
        on = 'h1'
        exec.command = ['echo', 'end']\n",
        ready_file.display()
    );
    let job = demo.0.write("job.toml", &job);
    let path = job.clone();
    let login = demo.0.path("login.toml");

    let first_submit = std::thread::spawn(move || {
        CommandOutput::from(
            hearsay(&["job", "submit", &path])
                .env("HEARSAY_LOGIN", login)
                .output()
                .unwrap(),
        )
    });

    let mut shown = String::new();
    until("the second stage", || {
        shown = demo.run(&["job", "show", "1"]).stdout;
        shown.contains("waits for another host")
    });

    let states: Vec<&str> = task_rows(&shown)
        .map(|line| line.split_once(" B").unwrap().1.trim())
        .collect();
    assert_eq!(states[..2], ["SUCCESSFUL", "SUCCESSFUL"], "{shown}");
    assert_eq!(
        states[3..],
        ["PENDING  waits for another host", "PENDING  waits for stage 2"],
        "{shown}"
    );
    assert_eq!(
        demo.run_ok(&["job", "submit", "--dry-run", &job]).lines().last(),
        Some("would wait for job 1 on h1")
    );

    demo.0.write("ready.1", "");
    assert_eq!(
        first_submit.join().unwrap().stderr,
        "hearsay: job 1 FAILED: 2 of 5 tasks succeeded\n"
    );

    demo.0.write("ready", "");
    assert_eq!(demo.run_ok(&["job", "retry", "1"]), "job 2\n");
    until("the end of the retry", || {
        demo.run(&["job", "show", "2"]).stdout.contains("SUCCESSFUL by admin")
    });

    let shown = demo.run_ok(&["job", "show", "2"]);
    let tasks: Vec<&str> = task_rows(&shown).map(|line| line.split_once("  ").unwrap().0).collect();
    assert_eq!(tasks, ["1 exec", "1 exec", "2 exec"], "{shown}");
}

#[test]
fn a_demo_neither_uses_nor_deletes_a_later_login_to_another_server() {
    let demo = Demo::up("1");
    let other = Demo::up("1");
    fs::copy(other.0.path("login.toml"), demo.0.path("login.toml")).unwrap();

    assert!(
        demo.run(&["demo", "up", "2"])
            .stderr
            .contains("is a login to another server")
    );
    demo.run_ok(&["demo", "down"]);
    assert_eq!(demo.run_ok(&["--json", "host", "ls"]).lines().count(), 1);
}
