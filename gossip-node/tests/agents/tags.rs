//! Tests long tags.

use gossip_node::{Builder, Change, EventKind, Events, Tags};
use hearsay_testing::until_async;

use crate::{config, next_line};

/// Returns tags of the maximum size of 512 bytes. Each tag counts two bytes in addition to its key and value.
fn long_tags(letter: &str) -> Tags {
    Tags::from([
        ("big".to_owned(), letter.repeat(498)),
        ("role".to_owned(), "web".to_owned()),
    ])
}

/// Waits for the entry of the history that shows a member with these tags, and returns its kind of change.
async fn wait_for_tags(events: &mut Events, expected: &Tags) -> Change {
    loop {
        if let EventKind::Member { change, tags, .. } = next_line(events).await.unwrap().what
            && tags == *expected
        {
            return change;
        }
    }
}

#[tokio::test]
async fn long_tags_reach_members_and_newcomers_and_can_shrink_again() {
    let (one, mut events) = Builder::from(config("n1", &[])).start().await.unwrap();
    let mut tagged_config = config("n2", &[&one]);
    tagged_config.tags = long_tags("a");
    let (two, _) = Builder::from(tagged_config).start().await.unwrap();
    wait_for_tags(&mut events, &long_tags("a")).await;

    two.event("early", "").await.unwrap();
    let (three, mut newcomer_events) = Builder::from(config("n3", &[&one])).start().await.unwrap();
    let n2_at_newcomer = async || {
        three
            .members()
            .await
            .unwrap()
            .into_iter()
            .find(|member| member.name == "n2")
    };
    until_async("n3 lists n2", async || {
        n2_at_newcomer()
            .await
            .inspect(|member| assert_eq!(member.tags, long_tags("a")))
            .is_some()
    })
    .await;
    assert_eq!(
        wait_for_tags(&mut newcomer_events, &long_tags("a")).await,
        Change::Alive
    );

    for tags in [long_tags("b"), Tags::from([("role".to_owned(), "db".to_owned())])] {
        two.set_tags(tags.clone()).await.unwrap();
        assert_eq!(
            [
                wait_for_tags(&mut events, &tags).await,
                wait_for_tags(&mut newcomer_events, &tags).await
            ],
            [Change::Tags; 2]
        );
        for agent in [&one, &two, &three] {
            let members = agent.members().await.unwrap();
            let n2 = members.iter().find(|member| member.name == "n2").unwrap();
            assert_eq!(n2.tags, tags);
        }
    }
}
