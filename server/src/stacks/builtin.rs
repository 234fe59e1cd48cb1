//! The built-in stacks, which are embedded in the program from the folder `stacks/`. A stack has the scripts and
//! templates that run some software, such as Kafka, as a service.

use std::sync::LazyLock;

use control::model::digest::Digest;
use control::services::stack::Stack;
use tar::{Builder, Header};

use super::digest;
use super::folder::StackFolder;

/// The path and the content of each file of a stack.
type EmbeddedFiles = &'static [(&'static str, &'static str)];

macro_rules! files {
    ($stack:literal: $($path:literal),*) => {
        &[$(($path, include_str!(concat!("../../stacks/", $stack, "/", $path)))),*]
    };
}

/// The files of each built-in stack. A test compares this list with the folder.
pub(super) const STACKS: [EmbeddedFiles; 6] = [
    files!("hdfs": "checkpoints.sh", "datanode/check.sh", "datanode/install.sh", "datanode/run.sh", "datanode/safe.sh",
        "hadoop.sh", "hdfs.sh", "lib.sh", "namenode/check.sh", "namenode/exclude.sh", "namenode/init.sh",
        "namenode/install.sh", "namenode/layout.sh", "namenode/leave.sh", "namenode/reload.sh", "namenode/run.sh",
        "namenode/safe.sh", "secondarynamenode/check.sh", "secondarynamenode/install.sh", "secondarynamenode/run.sh",
        "stack.toml", "templates/core-site.xml.j2", "templates/env.j2", "templates/hdfs-site.xml.j2",
        "templates/log4j.properties.j2"),
    files!("kafka": "broker/check.sh", "broker/init.sh", "broker/install.sh", "broker/minimum.sh", "broker/run.sh",
        "broker/safe.awk", "broker/safe.sh", "controller/check.sh", "controller/init.sh", "controller/install.sh",
        "controller/leader.sh", "controller/quorum.sh", "controller/run.sh", "controller/safe.sh", "kafka.sh", "lib.sh",
        "protocol.awk", "protocol.sh", "stack.toml", "templates/env.j2", "templates/server.properties.j2"),
    files!("postgres": "lib.sh", "postgres.sh", "primary/check.sh", "primary/guard.sh", "primary/init.sh",
        "primary/leader.sh", "primary/promote.sh", "primary/reload.sh", "primary/run.sh", "primary/safe.sh",
        "replication.sh", "scripts/install.sh", "scripts/rotate.sh", "stack.toml", "standby/check.sh",
        "standby/init.sh", "standby/reload.sh", "standby/run.sh", "standby/safe.sh", "templates/env.j2",
        "templates/pg_hba.conf.j2", "templates/postgresql.conf.j2"),
    files!("redis": "lib.sh", "primary/check.sh", "primary/guard.sh", "primary/install.sh", "primary/leader.sh",
        "primary/promote.sh", "primary/reload.sh", "primary/rotate.sh", "primary/run.sh", "primary/safe.sh", "redis.sh",
        "replica/check.sh", "replica/install.sh", "replica/reload.sh", "replica/rotate.sh", "replica/run.sh",
        "replica/safe.sh", "stack.toml", "templates/env.j2", "templates/redis.conf.j2", "users.sh"),
    files!("yarn": "hadoop.sh", "lib.sh", "nodemanager/check.sh", "nodemanager/install.sh", "nodemanager/run.sh",
        "nodemanager/safe.sh", "resourcemanager/check.sh", "resourcemanager/install.sh", "resourcemanager/run.sh",
        "resourcemanager/safe.sh", "resourcemanager/templates/capacity-scheduler.xml.j2", "stack.toml",
        "templates/core-site.xml.j2", "templates/env.j2", "templates/hdfs-site.xml.j2", "templates/log4j.properties.j2",
        "templates/yarn-site.xml.j2"),
    files!("zookeeper": "lib.sh", "server/admit.sh", "server/check.sh", "server/install.sh", "server/join.sh",
        "server/leader.sh", "server/leave.sh", "server/reload.sh", "server/run.sh", "server/safe.sh",
        "server/templates/env.j2", "server/templates/zoo.cfg.j2", "stack.toml", "zookeeper.sh"),
];

/// Returns all built-in stacks with their tar archives.
pub(crate) fn all() -> &'static [(Stack, Vec<u8>)] {
    static ALL: LazyLock<Vec<(Stack, Vec<u8>)>> = LazyLock::new(|| {
        let load = |archive: Vec<u8>| {
            let folder = StackFolder::read(archive.as_slice()).expect("a test reads the built-in stacks");
            (Stack::new(folder.manifest, digest(&archive)), archive)
        };

        STACKS.into_iter().map(pack).map(load).collect()
    });
    &ALL
}

/// Returns the archive with the SHA-256 `artifact`, if it belongs to a built-in stack.
pub(crate) fn archive(artifact: &Digest) -> Option<&'static [u8]> {
    all()
        .iter()
        .find(|(stack, _)| stack.artifact == *artifact)
        .map(|(_, archive)| archive.as_slice())
}

/// Packs files into a tar archive. The result is reproducible, so the same files always give the same digest.
pub(super) fn pack(files: &[(&str, &str)]) -> Vec<u8> {
    let mut archive = Builder::new(Vec::new());
    for (path, content) in files {
        let mut header = Header::new_gnu();
        header.set_mode(0o644);
        header.set_size(content.len() as u64);
        header.set_mtime(0);
        archive
            .append_data(&mut header, path, content.as_bytes())
            .expect("memory takes any relative path");
    }
    archive.into_inner().expect("memory takes the end")
}
