//! Tests that an agent with a token obeys only a master that proves that it knows the token. The test itself acts as
//! the master.

use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};

use gossip_records::control::{Order, Report};
use gossip_records::token::{Side, Token, VARIABLE};
use hearsay_testing::{TIMEOUT, until};

/// Accepts a connection from the agent, and reads its `Hello`.
fn accept_agent(listener: &TcpListener) -> BufReader<TcpStream> {
    let (stream, _) = listener.accept().unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut stream = BufReader::new(stream);
    assert!(matches!(read_report(&mut stream), Some(Report::Hello { .. })));
    stream
}

/// Returns the next report, or `None` if the agent has closed the connection. Panics if the read times out.
fn read_report(stream: &mut BufReader<TcpStream>) -> Option<Report> {
    let mut line = String::new();
    match stream.read_line(&mut line) {
        Ok(0) => None,
        Ok(_) => Some(serde_json::from_str(&line).unwrap()),
        // The connection is reset if the agent closes it without having read all orders.
        Err(error) if error.kind() == ErrorKind::ConnectionReset => None,
        Err(error) => panic!("the agent has neither reported nor hung up: {error}"),
    }
}

fn send_order(stream: &mut BufReader<TcpStream>, order: &Order) {
    let line = serde_json::to_string(order).unwrap() + "\n";
    // The write may fail, because the agent hangs up on a master that it does not trust.
    let _ = stream.get_mut().write_all(line.as_bytes());
}

#[test]
fn an_agent_with_a_token_obeys_only_a_master_that_knows_it() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let token = Token::random();
    let bind = format!("127.81.{}.1:7400", std::process::id() % 251);
    let mut command = Command::new(env!("CARGO_BIN_EXE_hearsay-node"));
    command.args([
        "--bind",
        &bind,
        "--master",
        &listener.local_addr().unwrap().to_string(),
        "--orphan-timeout",
        "2s",
    ]);
    // The wrapper kills the child process, `agent.0`, when it is dropped.
    let mut agent = crate::played::Agent(
        command
            .env(VARIABLE, token.secret())
            .stdin(Stdio::null())
            .spawn()
            .unwrap(),
    );

    let mut unproven_master = accept_agent(&listener);
    send_order(&mut unproven_master, &Order::Welcome);
    // This order asks for the number of live members that the agent sees.
    send_order(&mut unproven_master, &Order::View { list: false });
    assert_eq!(
        read_report(&mut unproven_master),
        None,
        "it hangs up on a master without a proof"
    );

    let master_challenge = [7; 16];
    for (knows_token, side) in [(false, Side::Node), (true, Side::Master)] {
        let mut master = accept_agent(&listener);
        send_order(&mut master, &Order::Challenge { challenge: master_challenge });
        let Some(Report::Proof { challenge, proof }) = read_report(&mut master) else {
            panic!("it proves itself")
        };
        assert_eq!(proof, token.prove(Side::Node, &challenge, &master_challenge));

        // With `Side::Node`, the master only sends back the agent's own proof, which must not be accepted.
        send_order(
            &mut master,
            &Order::Proof {
                proof: token.prove(side, &challenge, &master_challenge),
            },
        );
        send_order(&mut master, &Order::Welcome);
        send_order(&mut master, &Order::View { list: false });

        let report = read_report(&mut master);
        if knows_token {
            assert!(matches!(report, Some(Report::View { alive: 1, .. })), "{report:?}");
        } else {
            assert_eq!(report, None, "it hangs up on a master with a wrong proof");
        }
    }

    // An agent without a master exits after `--orphan-timeout`. Another program that accepts its connections must not
    // keep it alive.
    listener.set_nonblocking(true).unwrap();
    until("the end of the orphan", || {
        drop(listener.accept());
        agent.0.try_wait().unwrap().is_some()
    });
}
