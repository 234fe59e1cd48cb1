//! Finds the line that explains a failure in the last output of a program. The agent quotes that line when the daemon
//! of a service's member on this host exits, or when one of the member's scripts fails with a Java stack trace.

/// The number of final lines that are candidates for the cause. Stack frames and banners do not count towards it.
/// Lines of the level INFO count only if no candidate reports an error.
const CANDIDATES_MAX: usize = 6;

/// The number of final lines in which the candidates are sought. It exceeds `CANDIDATES_MAX`, because a Java
/// daemon logs each part that it shuts down.
const SHUTDOWN_LINES_MAX: usize = 30;

/// Fragments of lines that only announce an exit, without giving its cause.
const EXIT_ANNOUNCEMENTS: [&str; 6] = [
    "Exiting JVM with code",
    "Could not create the Java Virtual Machine",
    "A fatal exception has occurred",
    "exiting abnormally",
    "Usage: ",
    "database system is shut down",
];

/// Fragments of PostgreSQL's errors that only sum up. The cause is the line of the level LOG before them.
/// In newer versions, a file that it could not load is named by its whole path.
const POSTGRES_SUMMARIES: [&str; 4] = [
    "contains errors",
    "could not create any ",
    "could not load pg_hba.conf",
    "could not load /",
];

/// Returns whether a line is a frame of a Java stack trace.
pub(super) fn is_stack_frame(line: &str) -> bool {
    let line = line.trim();
    (line.starts_with("at ") && line.ends_with([')', ']'])) || (line.starts_with("... ") && line.ends_with(" more"))
}

/// Returns whether a line is one with which Java announces the options that it has found in its environment.
pub(super) fn is_jvm_notice(line: &str) -> bool {
    line.trim_start_matches("NOTE: ").starts_with("Picked up ") && line.contains("_OPTIONS")
}

/// Returns whether a line reports an error or a warning.
pub(super) fn is_complaint(line: &str) -> bool {
    is_error(line) || is_exception(line) || has_word(line, &["WARN"])
}

/// Returns whether a line begins with the class name of a Java exception or error.
fn is_exception(line: &str) -> bool {
    let name = line
        .trim_start_matches("Caused by: ")
        .split(':')
        .next()
        .unwrap_or_default();
    !name.contains(' ') && (name.ends_with("Exception") || (name.contains('.') && name.ends_with("Error")))
}

fn has_word(line: &str, words: &[&str]) -> bool {
    line.split(|character: char| !character.is_alphabetic())
        .any(|word| words.contains(&word))
}

fn is_error(line: &str) -> bool {
    has_word(line, &["ERROR", "FATAL", "fatal", "PANIC", "panic"])
}

/// Returns whether a line is one with which PostgreSQL turns a client away, or ends its session, while it starts or
/// stops. Such lines have the level FATAL, which concerns only that client.
fn is_client_refusal(line: &str) -> bool {
    line.contains("FATAL") && (line.contains("the database system is ") || line.contains("terminating connection"))
}

/// Returns whether a line belongs to the box of asterisks with which Hadoop's daemons end their log.
fn is_banner(line: &str) -> bool {
    line.contains("SHUTDOWN_MSG") || !line.contains(char::is_alphanumeric)
}

/// Returns the line that best explains a failure, or `None` if there are no lines. The caller must have removed the
/// stack frames.
///
/// The newest exception is preferred, then the newest error, and then the newest line that does more than announce the
/// exit.
pub(super) fn find(lines: &[String]) -> Option<String> {
    let is_informative = |line: &&String| {
        !EXIT_ANNOUNCEMENTS
            .iter()
            .any(|announcement| line.contains(announcement))
    };
    let is_routine = |line: &&String| has_word(line, &["INFO"]) && !is_error(line);

    // Both sequences have the newest line first.
    let recent = lines
        .iter()
        .rev()
        .take(SHUTDOWN_LINES_MAX)
        .filter(|line| !is_banner(line) && !is_client_refusal(line))
        // `postgres -C` writes this line, and stacks run that after the server has exited.
        .filter(|line| !line.contains("skipping missing configuration file"));
    let candidates: Vec<&String> = recent
        .clone()
        .filter(|line| !is_routine(line))
        .take(CANDIDATES_MAX)
        .filter(is_informative)
        .collect();

    // Redis quotes an invalid line of its configuration, and says in the next line what is wrong with it.
    if let [problem, quoted, ..] = candidates[..]
        && let Some(quoted) = quoted.strip_prefix(">>> ")
    {
        return Some(format!("{quoted}: {problem}"));
    }

    let is_summary = |line: &String| is_error(line) && POSTGRES_SUMMARIES.iter().any(|summary| line.contains(summary));
    let mut before_summary = recent.clone().skip_while(|line| !is_summary(line));
    if candidates.iter().any(|line| is_summary(line))
        && let Some(cause) = before_summary.find(|line| line.contains("LOG: "))
    {
        return Some(cause.clone());
    }

    let found = candidates
        .iter()
        .find(|line| is_exception(line))
        .or_else(|| candidates.iter().find(|line| is_error(line)));
    let cause = found
        .copied()
        .or_else(|| recent.take(CANDIDATES_MAX).find(is_informative))
        .or(lines.last());
    cause.map(|line| line.trim_start_matches("Caused by: ").to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_is_no_frame_and_no_farewell() {
        for (output, cause) in [
            ("starting\ncannot bear it", "cannot bear it"),
            (
                "ERROR Failed\njava.io.IOException: no\nat a.B.c(B.java:1)\nCaused by: java.net.BindException: in use\n\
                 at java.base/java.lang.Thread.run(Thread.java:840)\n... 3 more\nERROR Exiting JVM with code 1",
                "java.net.BindException: in use",
            ),
            (
                "Invalid maximum heap size: -Xmxwrong\nError: Could not create the Java Virtual Machine.\n\
                 Error: A fatal exception has occurred. Program will exit.",
                "Invalid maximum heap size: -Xmxwrong",
            ),
            (
                "*** FATAL CONFIG FILE ERROR ***\n>>> 'maxmemory 2gib'\nargument must be a memory value",
                "'maxmemory 2gib': argument must be a memory value",
            ),
            (
                "[ERROR] the disk is full\nINFO closing\nINFO closed",
                "[ERROR] the disk is full",
            ),
            (
                "ERROR namenode.NameNode: Failed to start namenode.\njava.net.BindException: Port in use\n\
                 at a.B.c(B.java:1)\nINFO impl.MetricsSystemImpl: Stopping\nINFO impl.MetricsSystemImpl: stopped\n\
                 INFO util.ExitUtil: Exiting with status 1\nINFO namenode.NameNode: SHUTDOWN_MSG:\n/********\n\
                 SHUTDOWN_MSG: Shutting down NameNode at h1/127.0.1.1\n********/",
                "java.net.BindException: Port in use",
            ),
            (
                "ERROR no disk\nINFO 1\nINFO 2\nINFO 3\nINFO 4\nINFO 5\nINFO 6\nINFO 7",
                "ERROR no disk",
            ),
            (
                "WARN slow\nINFO Exiting with status 1\n/********\nSHUTDOWN_MSG:\n********/",
                "INFO Exiting with status 1",
            ),
            (
                "LOG:  invalid value for parameter \"shared_buffers\": \"lots\"\n\
                 FATAL:  configuration file \"/data/postgresql.conf\" contains errors",
                "LOG:  invalid value for parameter \"shared_buffers\": \"lots\"",
            ),
            (
                "LOG:  starting PostgreSQL 15.18\nLOG:  could not bind IPv4 address\n\
                 WARNING:  could not create listen socket\nFATAL:  could not create any TCP/IP sockets\n\
                 LOG:  database system is shut down",
                "LOG:  could not bind IPv4 address",
            ),
            (
                "LOG:  invalid primary checkpoint record\nPANIC:  could not locate a valid checkpoint record\n\
                 FATAL:  the database system is starting up\nLOG:  startup process was terminated by signal 6\n\
                 LOG:  terminating any other active server processes\n\
                 LOG:  shutting down due to startup process failure\nLOG:  database system is shut down",
                "PANIC:  could not locate a valid checkpoint record",
            ),
            (
                "LOG:  invalid authentication method \"rejct\"\nCONTEXT:  line 8 of configuration file\n\
                 FATAL:  could not load /data/pg_hba.conf\nLOG:  database system is shut down\n\
                 LOG:  skipping missing configuration file\nLOG:  skipping missing configuration file\n\
                 LOG:  skipping missing configuration file\nLOG:  skipping missing configuration file\n\
                 LOG:  skipping missing configuration file",
                "LOG:  invalid authentication method \"rejct\"",
            ),
            ("[ERROR] long ago\n1\n2\n3\n4\n5\nbye", "bye"),
            ("Exiting JVM with code 1", "Exiting JVM with code 1"),
        ] {
            let lines: Vec<String> = output
                .lines()
                .filter(|line| !is_stack_frame(line))
                .map(str::to_owned)
                .collect();
            assert_eq!(find(&lines).unwrap(), cause);
        }

        assert_eq!(find(&[]), None);
    }
}
