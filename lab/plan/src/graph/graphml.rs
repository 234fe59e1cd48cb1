//! Reads GraphML, the XML format in which Topology Zoo, NetworkX and early releases of Shadow write graphs.
//!
//! A `<key>` declares an attribute, and a `<data>` gives its value for one node or edge. Nested graphs and hyperedges
//! are refused, because leaving them out would change the graph.

use std::collections::BTreeMap;

use roxmltree::{Document, Node, ParsingOptions};

use super::Graph;
use super::attributes::Attributes;
use crate::network::Diagnostic;

/// Returns true if the text begins as an XML document does.
pub(super) fn is_xml(text: &str) -> bool {
    let start = text.trim_start();
    ["<?xml", "<!--", "<!doctype", "<graphml"].iter().any(|opening| {
        start
            .get(..opening.len())
            .is_some_and(|start| start.eq_ignore_ascii_case(opening))
    })
}

/// Reads the one graph of a file.
pub(super) fn read(text: &str) -> Result<Graph, Diagnostic> {
    // XML allows nothing before its declaration, but a copied file often begins with an empty line.
    let xml = text.trim_start();
    let skipped_lines = text[..text.len() - xml.len()].matches('\n').count();

    let options = ParsingOptions {
        // Entities can expand a small file into a huge one, and no writer of graphs declares any.
        allow_dtd: !xml.contains("<!ENTITY"),
        ..ParsingOptions::default()
    };
    let document = Document::parse_with_options(xml, options).map_err(|error| {
        let message = format!("this is not valid XML ({error}): correct it, or check that the file is complete");
        (None, message)
    })?;

    let mut reader = GraphMlReader {
        skipped_lines,
        line_ends: xml.match_indices('\n').map(|(offset, _)| offset).collect(),
        names_by_key: BTreeMap::new(),
    };
    reader.read_document(document.root_element())
}

struct GraphMlReader<'a> {
    /// The number of lines before the XML text.
    skipped_lines: usize,
    /// The offsets of the line ends. The parser would count the lines from the beginning for each element.
    line_ends: Vec<usize>,
    /// The name of the attribute that each `<key>` declares, by the key's id.
    names_by_key: BTreeMap<&'a str, &'a str>,
}

impl<'a> GraphMlReader<'a> {
    fn read_document(&mut self, root: Node<'a, '_>) -> Result<Graph, Diagnostic> {
        if !is_element(root, "graphml") {
            let problem = format!("this XML is <{}>, not <graphml>", root.tag_name().name());
            return Err(self.error(root, &format!("{problem}: save the graph as GraphML or GML")));
        }

        let mut graph_elements = children(root, "graph");
        let Some(graph_element) = graph_elements.next() else {
            return Err(self.error(root, "there is no <graph>: add one"));
        };
        if let Some(second) = graph_elements.next() {
            return Err(self.error(second, "a second graph begins here: keep one in the file"));
        }
        if let Some(hyperedge) = children(graph_element, "hyperedge").next() {
            return Err(self.error(hyperedge, "a hyperedge cannot be used: replace it with edges"));
        }

        let mut graph = Graph::default();
        for key in children(root, "key") {
            self.read_key(key, &mut graph)?;
        }
        self.read_data(root, 0, &mut graph.graph_attributes);
        self.read_data(graph_element, 0, &mut graph.graph_attributes);

        self.read_nodes(graph_element, &mut graph)?;
        self.read_edges(graph_element, &mut graph)?;
        Ok(graph)
    }

    fn read_key(&mut self, key: Node<'a, '_>, graph: &mut Graph) -> Result<(), Diagnostic> {
        let id = self.required(key, "id")?;
        let name = key
            .attribute("attr.name")
            .or(key.attribute("yfiles.type"))
            .unwrap_or(id);
        self.names_by_key.insert(id, name);

        let Some(default) = children(key, "default").next().and_then(|default| default.text()) else {
            return Ok(());
        };
        let owner = key.attribute("for").unwrap_or("all");
        for (kind, attributes) in [
            ("node", &mut graph.node_attributes),
            ("edge", &mut graph.edge_attributes),
        ] {
            if owner == kind || owner == "all" {
                attributes.entry(name).default = Some(default.trim().to_owned());
            }
        }
        Ok(())
    }

    fn read_nodes(&self, graph_element: Node<'a, '_>, graph: &mut Graph) -> Result<(), Diagnostic> {
        for node in children(graph_element, "node") {
            if let Some(nested) = children(node, "graph").next() {
                return Err(self.error(nested, "a graph inside a node cannot be used: ungroup its nodes"));
            }

            let index = graph.add_node(self.required(node, "id")?, self.line(node))?;
            self.read_data(node, index, &mut graph.node_attributes);
        }
        Ok(())
    }

    fn read_edges(&self, graph_element: Node<'a, '_>, graph: &mut Graph) -> Result<(), Diagnostic> {
        let edge_default = graph_element.attribute("edgedefault");
        let is_directed_by_default = edge_default.is_some_and(|kind| kind.eq_ignore_ascii_case("directed"));

        for edge in children(graph_element, "edge") {
            let ends = [self.required(edge, "source")?, self.required(edge, "target")?];
            let is_directed = edge.attribute("directed").map_or(is_directed_by_default, |flag| {
                flag == "1" || flag.eq_ignore_ascii_case("true")
            });

            let index = graph.add_edge(ends, is_directed, self.line(edge))?;
            self.read_data(edge, index, &mut graph.edge_attributes);
        }
        Ok(())
    }

    /// Stores the `<data>` of an element as the attributes of `item`.
    fn read_data(&self, element: Node<'a, '_>, item: usize, attributes: &mut Attributes) {
        for data in children(element, "data") {
            // Some programs write the name of an attribute in place of a declared key.
            let key = data.attribute("key").unwrap_or("data");
            let name = self.names_by_key.get(key).copied().unwrap_or(key);
            attributes.set(item, name, data.text().unwrap_or_default());
        }
    }

    fn required(&self, element: Node<'a, '_>, name: &str) -> Result<&'a str, Diagnostic> {
        element.attribute(name).ok_or_else(|| {
            let message = format!("this <{}> has no `{name}`: add it", element.tag_name().name());
            self.error(element, &message)
        })
    }

    fn line(&self, element: Node<'_, '_>) -> usize {
        let start = element.range().start;
        1 + self.skipped_lines + self.line_ends.partition_point(|&end| end < start)
    }

    fn error(&self, element: Node<'_, '_>, message: &str) -> Diagnostic {
        (Some(self.line(element)), message.to_owned())
    }
}

/// Returns the child elements that have this name, in any namespace.
fn children<'a, 'input>(parent: Node<'a, 'input>, name: &'static str) -> impl Iterator<Item = Node<'a, 'input>> {
    parent.children().filter(move |child| is_element(*child, name))
}

fn is_element(node: Node<'_, '_>, name: &str) -> bool {
    node.tag_name().name().eq_ignore_ascii_case(name)
}
