//! Tests `serve` and `call`, their errors, and the forms in which they take a member.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use gossip_node::{CallError, Error, MemoryNetwork, Protocol, Target};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::{MS, S, address, builder, start_cluster};

#[derive(Serialize, Deserialize)]
struct Spend {
    amount: u64,
}

#[tokio::test(start_paused = true)]
async fn the_variant_of_an_error_says_whether_the_request_has_run() {
    let [n1, n2] = start_cluster(&MemoryNetwork::seeded(1), |builder| builder).await;
    let spent = Arc::new(AtomicU64::new(0));
    n2.serve("spend", async move |Spend { amount }| match amount {
        0 => Err("nothing to spend".into()),
        13 => std::future::pending().await,
        99 => panic!("on purpose"),
        _ => Ok(spent.fetch_add(amount, Ordering::Relaxed) + amount),
    });
    let spend = |amount| n1.call::<u64>("n2", "spend", &Spend { amount }).timeout(S(1));

    assert_eq!((spend(2).await.unwrap(), spend(3).await.unwrap()), (2, 5));
    assert!(matches!(spend(0).await, Err(CallError::Refused { reason, .. }) if reason == "nothing to spend"));
    assert!(matches!(
        spend(13).await,
        Err(CallError::MayHaveRun(Error::Unanswered(_)))
    ));
    assert!(matches!(
        spend(99).await,
        Err(CallError::MayHaveRun(Error::Unfinished { .. }))
    ));

    let other_response = n1.call::<String>("n2", "spend", &Spend { amount: 1 }).await;
    assert!(matches!(other_response, Err(CallError::MayHaveRun(_))));

    for (to, name, text) in [
        ("n2", "spend", "not of the type that spend takes"),
        ("n2", "spnd", "no handler has taken"),
        ("n2", "hearsay/other", "does not offer"),
        ("n2", "", "needs one"),
        ("n9", "spend", "there is no member n9"),
    ] {
        let error = n1.call::<u64>(to, name, "text").await.unwrap_err();
        assert!(
            matches!(error, CallError::NotRun(_)) && error.to_string().contains(text),
            "{error}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn each_name_goes_to_its_own_handler_or_stream() {
    let [n1, n2] = start_cluster(&MemoryNetwork::seeded(1), |builder| builder).await;
    let early = tokio::spawn(n1.call::<f64>("n2", "same", &0.1_f64.sqrt()));
    sleep(MS(100)).await;
    n2.serve("same", async |number: f64| Ok(number));
    assert_eq!(early.await.unwrap().unwrap().to_bits(), 0.1_f64.sqrt().to_bits());

    for (mut requests, response) in [(n2.requests(), "1"), (n2.requests().named("two"), "2")] {
        tokio::spawn(async move {
            while let Some(request) = requests.next().await {
                request.respond(response).await.unwrap();
            }
        });
    }
    for (name, expected) in [("other", 1.0), ("two", 2.0), ("same", 3.0)].repeat(10) {
        assert_eq!(n1.call::<f64>("n2", name, &3).await.unwrap(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_is_named_in_any_form_and_an_origin_means_one_process() {
    let network = MemoryNetwork::seeded(1);
    let [n1, n2] = start_cluster(&network, |builder| builder).await;
    n2.serve("ping", async |()| Ok(()));
    let mut events = n1.events(None);
    n2.send("n1", "").await.unwrap();

    let origin = events.next().await.unwrap().sender.unwrap();
    let member = n1.newest_member("n2").unwrap();
    let targets: [Target; 5] = [
        "n2".into(),
        "10.0.0.2".into(),
        address(2).into(),
        (&member).into(),
        origin.into(),
    ];
    for target in targets {
        n1.call::<()>(target.clone(), "ping", &()).await.unwrap();
        n1.send(target.clone(), "").await.unwrap();
        assert_eq!(n1.get_state(target, "key").await.unwrap(), None);
    }

    n2.stop().await.unwrap();
    let (successor, _) = builder(&network, 2).start().await.unwrap();
    successor.serve("ping", async |()| Ok(()));
    sleep(S(1)).await;
    n1.call::<()>(&member, "ping", &()).await.unwrap();
    assert!(matches!(
        n1.call::<()>(origin, "ping", &()).await,
        Err(CallError::NotRun(_))
    ));
}

#[tokio::test(start_paused = true)]
async fn a_handler_does_not_keep_its_agent_running() {
    let [n1, n2] = start_cluster(&MemoryNetwork::seeded(1), |builder| builder).await;
    n2.serve("ping", async |()| Ok(()));
    drop(n2);
    sleep(S(1)).await;
    assert!(matches!(
        n1.call::<()>("n2", "ping", &()).await,
        Err(CallError::NotRun(Error::NotAlive(_)))
    ));
}

#[tokio::test(start_paused = true)]
async fn calls_keep_to_the_rate_limit() {
    let limit = Protocol {
        datagrams_per_second_max: Some(100),
        ..Protocol::default()
    };
    let [n1, n2] = start_cluster(&MemoryNetwork::seeded(1), |builder| builder.protocol(limit.clone())).await;
    n2.serve("len", async |text: String| Ok(text.len()));

    let began = tokio::time::Instant::now();
    assert_eq!(
        n1.call::<usize>("n2", "len", &"x".repeat(200_000)).await.unwrap(),
        200_000
    );
    assert!((MS(1_700)..S(3)).contains(&began.elapsed()), "{:?}", began.elapsed());
}
