//! A stand-in for the web pages of Hadoop's daemons, which the scripts of the stacks `hdfs` and `yarn` query. The files
//! in `responses/` were recorded from Hadoop 3.5.0.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

const DATANODE_ACTORS: &str = include_str!("responses/datanode-actors.json");
const FILE_SYSTEM: &str = include_str!("responses/namenode-fsnamesystem.json");
const LIVE_NODES: &str = include_str!("responses/namenode-live-nodes.json");
const NODE_MANAGER_INFO: &str = include_str!("responses/nodemanager-info.json");
const RESOURCE_MANAGER_NODE: &str = include_str!("responses/resourcemanager-node.json");
const SECONDARY_CHECKPOINT: &str = include_str!("responses/secondary-checkpoint.json");

/// The path of the resource manager's page about the recorded node manager.
pub(super) const NODE_PATH: &str = "/ws/v1/cluster/nodes/10.91.0.2:8041";

/// An HTTP server that serves the pages of all daemons on one port, and on the port 10 above it. That is where a
/// stack looks for a second member in the same role at the same address.
pub(super) struct FakePages {
    pub(super) port: u16,
    content: Arc<Mutex<PageContent>>,
}

#[derive(Default)]
struct PageContent {
    /// The JMX attributes of each bean, by the last part of the bean's name.
    beans: BTreeMap<String, BTreeMap<String, Value>>,
    /// The pages outside JMX, by path.
    documents: BTreeMap<String, String>,
}

impl FakePages {
    /// Starts serving the pages of a healthy cluster. The namenode lists no datanodes, since the recorded ones have
    /// addresses in another network.
    pub(super) fn serve() -> Self {
        let listeners = bind_ports();
        let pages = Self {
            port: listeners[0].local_addr().unwrap().port(),
            content: Arc::default(),
        };

        for (bean, recorded) in [
            ("DataNodeInfo", DATANODE_ACTORS),
            ("FSNamesystem", FILE_SYSTEM),
            ("SecondaryNameNodeInfo", SECONDARY_CHECKPOINT),
        ] {
            for (name, value) in recorded_bean(recorded).as_object().unwrap() {
                pages.set_attribute(bean, name, value.clone());
            }
        }
        pages.set_edit_log(139, Duration::ZERO);
        pages.set_attribute("NameNodeStatus", "State", "active");
        pages.set_attribute("NameNodeInfo", "Safemode", "");
        pages.set_attribute("NameNodeInfo", "LiveNodes", "{}");

        pages.set_document("/ws/v1/cluster/info", Some(r#"{"clusterInfo":{"state":"STARTED"}}"#));
        pages.set_document("/ws/v1/node/info", Some(NODE_MANAGER_INFO));
        pages.set_node_state("RUNNING");

        for listener in listeners {
            pages.serve_in_background(listener);
        }
        pages
    }

    fn serve_in_background(&self, listener: TcpListener) {
        let content = Arc::clone(&self.content);
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();

                let (status, body) = content.lock().unwrap().respond(&head);
                let _ = write!(stream, "HTTP/1.1 {status}\r\nConnection: close\r\n\r\n{body}");
            }
        });
    }

    /// Sets the number of edits since the namenode's last checkpoint, and the age of that checkpoint.
    pub(super) fn set_edit_log(&self, edits: u64, age: Duration) {
        let time = (SystemTime::now() - age).duration_since(UNIX_EPOCH).unwrap();
        self.set_attribute("FSNamesystem", "LastCheckpointTime", time.as_secs() * 1000);
        self.set_attribute("FSNamesystem", "TransactionsSinceLastCheckpoint", edits);
    }

    /// Sets an attribute of a JMX bean.
    pub(super) fn set_attribute(&self, bean: &str, attribute: &str, value: impl Into<Value>) {
        let mut content = self.content.lock().unwrap();
        content
            .beans
            .entry(bean.to_owned())
            .or_default()
            .insert(attribute.to_owned(), value.into());
    }

    /// Removes an attribute from a JMX bean.
    pub(super) fn remove_attribute(&self, bean: &str, attribute: &str) {
        self.content
            .lock()
            .unwrap()
            .beans
            .get_mut(bean)
            .unwrap()
            .remove(attribute);
    }

    /// Sets the page at `path`, or removes it for `None`.
    pub(super) fn set_document(&self, path: &str, document: Option<&str>) {
        let documents = &mut self.content.lock().unwrap().documents;
        match document {
            Some(document) => documents.insert(path.to_owned(), document.to_owned()),
            None => documents.remove(path),
        };
    }

    /// Sets the state in which the resource manager lists the node manager.
    pub(super) fn set_node_state(&self, state: &str) {
        self.set_document(NODE_PATH, Some(&RESOURCE_MANAGER_NODE.replace("RUNNING", state)));
    }

    /// Makes the resource manager list the node manager without capacity.
    pub(super) fn set_node_drained(&self) {
        let node = RESOURCE_MANAGER_NODE.replace(r#""memory":8192"#, r#""memory":0"#);
        self.set_document(NODE_PATH, Some(&node));
    }

    /// Serves the recorded connection between datanode and namenode, with the fields in `changes` replaced. A null
    /// removes a field.
    pub(super) fn set_connection(&self, changes: &Value) {
        let mut connection = nested_json(DATANODE_ACTORS, "BPServiceActorInfo")[0].take();
        merge_fields(&mut connection, changes);

        self.set_attribute("DataNodeInfo", "BPServiceActorInfo", json!([connection]).to_string());
    }

    /// Makes the namenode list these datanodes on loopback. Each entry has a data port, and the fields in which the
    /// node differs from the recorded one.
    pub(super) fn set_live_nodes(&self, nodes: &[(u32, Value)]) {
        let recorded = nested_json(LIVE_NODES, "LiveNodes")["10.91.0.2:9866"].take();

        let mut listed = json!({});
        for (port, changes) in nodes {
            let name = format!("127.0.0.1:{port}");
            let mut node = recorded.clone();
            merge_fields(
                &mut node,
                &json!({ "xferaddr": name, "infoAddr": format!("127.0.0.1:{}", self.port) }),
            );
            merge_fields(&mut node, changes);
            listed[name] = node;
        }
        self.set_attribute("NameNodeInfo", "LiveNodes", listed.to_string());
    }
}

impl PageContent {
    /// Returns the status and the body of the response, given the request line and the header lines.
    fn respond(&self, head: &[String]) -> (&'static str, String) {
        if !head.iter().any(|line| line.starts_with("Host: ")) {
            return ("400 No Host", String::new());
        }

        let path = head[0].split(' ').nth(1).unwrap();
        let body = if path.starts_with("/jmx?") {
            self.jmx_response(path)
        } else {
            self.documents.get(path).cloned()
        };
        body.map_or(("404 Not Found", String::new()), |body| ("200 OK", body))
    }

    /// Returns a whole bean for `?qry=BEAN`, and one attribute for `?get=BEAN::ATTRIBUTE`.
    fn jmx_response(&self, path: &str) -> Option<String> {
        let (_, wanted) = path.split_once(",name=")?;
        let (bean, attribute) = wanted
            .split_once("::")
            .map_or((wanted, None), |(bean, name)| (bean, Some(name)));

        let attributes = self.beans.get(bean)?.iter();
        let chosen = attributes.filter(|(name, _)| attribute.is_none_or(|attribute| attribute == *name));
        let lines: Vec<String> = chosen
            .map(|(name, value)| format!("    \"{name}\" : {value}"))
            .collect();

        (!lines.is_empty()).then(|| format!("{{\n  \"beans\" : [ {{\n{}\n  }} ]\n}}", lines.join(",\n")))
    }
}

/// Binds a free port, and the port 10 above it.
fn bind_ports() -> [TcpListener; 2] {
    loop {
        let first = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = first.local_addr().unwrap().port();
        if let Ok(second) = TcpListener::bind(("127.0.0.1", port.saturating_add(10))) {
            return [first, second];
        }
    }
}

/// Returns the first bean of a recorded JMX response.
fn recorded_bean(response: &str) -> Value {
    serde_json::from_str::<Value>(response).unwrap()["beans"][0].take()
}

/// Parses an attribute of a recorded bean. JMX encodes lists and maps as JSON within a string.
fn nested_json(response: &str, attribute: &str) -> Value {
    serde_json::from_str(recorded_bean(response)[attribute].as_str().unwrap()).unwrap()
}

/// Copies the fields of `changes` into `object`, and removes the fields that are null.
fn merge_fields(object: &mut Value, changes: &Value) {
    let object = object.as_object_mut().unwrap();

    object.extend(changes.as_object().unwrap().clone());
    object.retain(|_, value| !value.is_null());
}
