//! Tests that a busy node manager gets no new containers while it waits to stop, and always gets its capacity back.
//!
//! The service `yarn` has its node manager on h2. `hadoop.pages` is a mock of the daemons' web pages, and the file
//! `rmadmin` has the arguments of each call of that tool.

use hearsay_testing::until;

use super::HadoopCluster;
use super::pages::NODE_PATH;
use crate::following::{spawn_hearsay, wait_for_output};
use crate::services::until_checked;

/// The id is the one that the node manager reports, which differs from its address.
const DRAIN: &str = "-updateNodeResource 10.91.0.2:8041 0 0";
const RESUME: &str = "-updateNodeResource 10.91.0.2:8041 8192 8";

impl HadoopCluster {
    /// Starts a YARN whose node manager runs two containers, and whose resource manager knows this many nodes.
    fn with_busy_yarn(nodes: u32) -> Self {
        let hadoop = Self::up();
        hadoop.add_yarn();

        let metrics = format!(r#"{{"clusterMetrics":{{"totalNodes":{nodes},"activeNodes":{nodes}}}}}"#);
        hadoop.pages.set_document("/ws/v1/cluster/metrics", Some(&metrics));
        hadoop.pages.set_attribute("NodeManagerMetrics", "ContainersRunning", 2);
        hadoop
    }
}

#[test]
fn a_busy_node_manager_is_drained_once_it_has_registered_and_restarts_when_it_is_idle() {
    let hadoop = HadoopCluster::with_busy_yarn(2);
    let cluster = &hadoop.cluster;

    hadoop.pages.set_document(NODE_PATH, None);
    let verdict = hadoop.run_script("nodemanager", "safe", &[]);
    assert!(verdict.contains("cannot be drained: HTTP 404"), "{verdict}");

    let restart = ["service", "restart", "yarn", "--on", "h2", "--soak", "0s"];
    let waiting = spawn_hearsay(&cluster.0, &restart);
    hadoop.pages.set_node_state("RUNNING");
    until("the drain", || cluster.read("rmadmin").ends_with(DRAIN));
    assert_eq!(cluster.read("nodemanager.starts").lines().count(), 1);

    hadoop.pages.set_attribute("NodeManagerMetrics", "ContainersRunning", 0);
    let ended = wait_for_output(waiting);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    until("the restart", || {
        cluster.read("nodemanager.starts").lines().count() == 2
    });
}

#[test]
fn an_operation_that_gives_up_restores_the_capacity() {
    let hadoop = HadoopCluster::with_busy_yarn(2);

    let restart = ["restart", "yarn", "--on", "h2", "--ready", "1s"];
    let ended = hadoop.cluster.run_operation(&restart, 1, "restart yarn");
    assert!(ended.stdout.contains("and gets no new ones"), "{ended:?}");

    let calls = hadoop.cluster.read("rmadmin");
    assert!(calls.starts_with(DRAIN) && calls.ends_with(RESUME), "{calls}");
}

#[test]
fn a_drain_that_nothing_renews_ends_by_itself() {
    let hadoop = HadoopCluster::with_busy_yarn(2);

    let verdict = hadoop.run_script("nodemanager", "safe", &[("HEARSAY_MAINTENANCE", "1")]);
    assert!(verdict.starts_with("1 it runs 2 containers"), "{verdict}");
    hadoop.pages.set_node_drained();
    assert_eq!(hadoop.run_check("nodemanager"), "0 nodemanager, draining");

    until_checked("the capacity", || hadoop.cluster.read("rmadmin").ends_with(RESUME));
}

#[test]
fn the_only_node_is_not_drained_since_its_applications_could_never_end() {
    let hadoop = HadoopCluster::with_busy_yarn(1);

    let verdict = hadoop.run_script("nodemanager", "safe", &[]);
    assert!(verdict.ends_with("no other node could take new ones"), "{verdict}");
    assert_eq!(hadoop.cluster.read("rmadmin"), "");
}
