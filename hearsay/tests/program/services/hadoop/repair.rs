//! Tests the repair of an HDFS service whose members have lost their storage.
//!
//! The service `fs` has its namenode on h1, and a datanode and the secondary namenode on h2. The tests write the files
//! that these daemons would have.

use std::fs::{self, File};
use std::time::{Duration, SystemTime};

use super::{HDFS_PORTS, HadoopCluster};

const NAMENODE: &str = "demo/h1/services/fs/namenode/storage";
const DATANODE: &str = "demo/h2/services/fs/datanode/storage";
const CHECKPOINT: &str = "demo/h2/services/fs/secondarynamenode/storage/checkpoint/current";

const BLOCK: &str = "data/current/BP-1/current/finalized/subdir0/subdir0/blk_1073741825";
const IMAGE: &str = "fsimage_0000000000000000139";

/// The content of the image, and its MD5 checksum.
const NAMES: &str = "79 files";
const CHECKSUM: &str = "735e6197044df9341a6d91853fdf5e77";

/// The namenode's message while datanodes have blocks that were written after its image, in short.
const NEWER_BLOCKS: &str = "Safe mode is ON. Name node detected blocks with generation stamps in future. This can \
    happen if Name node metadata files have been manually replaced.";

impl HadoopCluster {
    /// Adds the service with only the flags that it needs, and gives its datanode a block.
    fn with_block() -> Self {
        let hadoop = Self::without_services();

        // The secondary namenode is the third member at its address, so the stack adds 20 to its port.
        let port = format!("secondary_http_port={}", hadoop.pages.port - 20);
        hadoop.add_service("fs", &["--stack", "hdfs", "--set", &port], HDFS_PORTS);

        hadoop.write_file(&format!("{DATANODE}/{BLOCK}"), "bytes");
        hadoop
    }

    fn write_file(&self, name: &str, text: &str) {
        fs::create_dir_all(self.cluster.0.0.path(name).parent().unwrap()).unwrap();
        self.cluster.0.0.write(name, text);
    }

    /// Gives the secondary namenode a checkpoint that is half an hour old, and the beginning of the next one.
    fn make_checkpoint(&self) {
        self.write_file(&format!("{CHECKPOINT}/VERSION"), "layoutVersion=-66\n");
        self.write_file(&format!("{CHECKPOINT}/{IMAGE}"), NAMES);
        self.write_file(&format!("{CHECKPOINT}/{IMAGE}.md5"), &format!("{CHECKSUM} *{IMAGE}\n"));
        self.write_file(&format!("{CHECKPOINT}/fsimage.ckpt_0000000000000000483"), "80 fi");

        let image = File::open(self.cluster.path(&format!("{CHECKPOINT}/{IMAGE}"))).unwrap();
        image.set_modified(SystemTime::now() - Duration::from_mins(30)).unwrap();
    }

    fn lose_namenode(&self) {
        fs::remove_dir_all(self.cluster.path(&format!("{NAMENODE}/name"))).unwrap();
    }

    /// Asserts that `start` with these flags fails, with the namenode still empty and the block in its place.
    fn assert_repair_refused(&self, flags: &[&str], reason: &str) {
        let start = [&["start", "fs"], flags].concat();
        let ended = self.cluster.run_operation(&start, 1, "start fs FAILED");
        assert!(ended.stdout.contains(reason), "{ended:?}");

        assert_eq!(fs::read_dir(self.cluster.path(NAMENODE)).unwrap().count(), 0);
        assert_eq!(self.cluster.read(&format!("{DATANODE}/{BLOCK}")), "bytes");
    }
}

#[test]
fn a_lost_namenode_comes_back_from_the_checkpoint_that_a_new_service_has_by_default() {
    let hadoop = HadoopCluster::with_block();
    let cluster = &hadoop.cluster;
    hadoop.make_checkpoint();

    for is_stopped in [false, true] {
        if is_stopped {
            cluster.run_operation(&["stop", "fs"], 0, "stop fs SUCCESSFUL");
        }
        hadoop.lose_namenode();
        hadoop.assert_repair_refused(&["--force"], "minutes old");

        cluster.run_operation(&["start", "fs", "--force", "--accept-loss"], 0, "start fs SUCCESSFUL");
        let restored = format!("{NAMENODE}/name/current");
        assert_eq!(cluster.read(&format!("{restored}/{IMAGE}")), NAMES);
        assert_eq!(fs::read_dir(cluster.path(&restored)).unwrap().count(), 3);
        assert_eq!(cluster.read(&format!("{CHECKPOINT}/{IMAGE}")), NAMES);
        assert_eq!(cluster.read(&format!("{DATANODE}/{BLOCK}")), "bytes");
    }

    hadoop.pages.set_attribute("NameNodeInfo", "Safemode", NEWER_BLOCKS);
    let ended = cluster.run_operation(&["start", "fs", "--ready", "1s"], 1, "start fs FAILED");
    assert!(ended.stdout.contains("-safemode forceExit"), "{ended:?}");
}

#[test]
fn a_namenode_is_never_formatted_beside_blocks() {
    let hadoop = HadoopCluster::with_block();
    let flags = ["--force", "--accept-loss"];
    hadoop.lose_namenode();
    hadoop.assert_repair_refused(&flags, "namenode");

    hadoop.make_checkpoint();
    hadoop.write_file(&format!("{CHECKPOINT}/{IMAGE}"), "79 fi");
    hadoop.assert_repair_refused(&flags, "is damaged");
}

#[test]
fn the_loss_of_as_many_datanodes_as_replicas_must_be_accepted() {
    let hadoop = HadoopCluster::with_block();
    let cluster = &hadoop.cluster;
    cluster.run_operation(&["stop", "fs"], 0, "stop fs SUCCESSFUL");
    fs::remove_dir_all(cluster.path(&format!("{DATANODE}/data"))).unwrap();

    let ended = cluster.run_operation(&["start", "fs", "--force"], 1, "start fs FAILED");
    assert!(ended.stdout.contains("each block that no other has"), "{ended:?}");
    hadoop.wait_for_starts(&["-66 namenode"]);

    cluster.run_operation(&["start", "fs", "--force", "--accept-loss"], 0, "start fs SUCCESSFUL");
    assert_eq!(
        cluster.read(&format!("{NAMENODE}/name/current/VERSION")),
        "layoutVersion=-66"
    );
}

#[test]
fn status_tells_when_the_names_have_no_second_copy() {
    let hadoop = HadoopCluster::with_block();
    let cluster = &hadoop.cluster;
    let is_unsafe = || {
        let status = cluster.0.run(&["service", "status", "fs"]);
        format!("{}{}", status.stdout, status.stderr).contains("nothing makes checkpoints")
    };
    assert!(!is_unsafe());

    hadoop.write_file(&format!("{CHECKPOINT}/VERSION"), "blockpoolID=BP-1\n");
    hadoop.pages.set_attribute("NameNodeInfo", "BlockPoolId", "BP-1");
    assert!(hadoop.run_check("secondarynamenode").starts_with("0 "));

    hadoop.pages.set_attribute("NameNodeInfo", "BlockPoolId", "BP-2");
    let verdict = hadoop.run_check("secondarynamenode");
    assert!(verdict.starts_with("1 its checkpoint is of another"), "{verdict}");

    let shrink = ["shrink", "fs", "--role", "secondarynamenode=h2", "--force"];
    cluster.run_operation(&shrink, 0, "shrink fs SUCCESSFUL");
    assert!(is_unsafe());
}

#[test]
fn an_emptied_resource_manager_starts_again_and_the_nodes_keep_their_files() {
    let hadoop = HadoopCluster::up();
    let cluster = &hadoop.cluster;
    hadoop.add_yarn();

    let state = "demo/h1/services/yarn/resourcemanager/storage/state";
    let cache = "demo/h2/services/yarn/nodemanager/storage/local/filecache";
    hadoop.write_file(cache, "jar");

    for is_stopped in [true, false] {
        hadoop.write_file(state, "applications");
        if is_stopped {
            cluster.run_operation(&["stop", "yarn"], 0, "stop yarn SUCCESSFUL");
        } else {
            // The operation notes that the member has data.
            cluster.run_operation(&["start", "yarn"], 0, "start yarn SUCCESSFUL");
        }
        fs::remove_file(cluster.path(state)).unwrap();

        cluster.run_operation(&["start", "yarn", "--force"], 0, "start yarn SUCCESSFUL");
        assert_eq!(cluster.read(cache), "jar");
    }
}
