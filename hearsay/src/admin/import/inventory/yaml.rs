//! Parses Ansible inventories in YAML, which includes JSON, for `hearsay host import`.

use std::collections::BTreeMap;
use std::rc::Rc;

use yaml_rust2::parser::{Event, Parser};
use yaml_rust2::scanner::TScalarStyle;

use super::{CONVERSION_ADVICE, Diagnostic, Inventory};

/// The deepest allowed nesting of mappings and lists, including the nesting that aliases add.
const DEPTH_MAX: usize = 100;

/// A YAML value with its line number. An alias shares the content of its anchor.
#[derive(Clone)]
struct YamlNode {
    line: usize,
    /// The number of levels of mappings and lists in the value. It is 0 for a scalar.
    depth: usize,
    value: YamlValue,
}

#[derive(Clone)]
enum YamlValue {
    Null,
    Text(Rc<str>),
    List(Rc<[YamlNode]>),
    Map(Rc<YamlMapping>),
}

/// The entries of a mapping. Each value has the line number of its key.
type YamlMapping = BTreeMap<Rc<str>, YamlNode>;

/// Builds nodes from the parser's events, and adds their groups to the inventory. The library's own tree is not used,
/// because it has no line numbers and copies the content of each alias.
struct InventoryLoader<'a> {
    parser: Parser<std::str::Chars<'a>>,
    anchors: BTreeMap<usize, YamlNode>,
    inventory: &'a mut Inventory,
    warnings: Vec<Diagnostic>,
}

/// Adds the hosts and groups of a YAML file to an inventory, and returns the warnings.
pub(super) fn read(text: &str, inventory: &mut Inventory) -> Result<Vec<Diagnostic>, Diagnostic> {
    let mut loader = InventoryLoader {
        parser: Parser::new_from_str(text),
        anchors: BTreeMap::new(),
        inventory,
        warnings: Vec::new(),
    };
    let Some(root) = loader.next_node(0)? else {
        return Ok(Vec::new());
    };
    if let Some(second) = loader.next_node(0)? {
        return Err((
            second.line,
            "this is a second YAML document: an inventory has one".to_owned(),
        ));
    }

    let groups = match root.value {
        YamlValue::Null => return Ok(Vec::new()),
        YamlValue::Map(groups) => groups,
        YamlValue::Text(_) | YamlValue::List(_) => {
            return Err((
                root.line,
                "an inventory in YAML begins with a group, such as `all:`".to_owned(),
            ));
        }
    };

    if let Some(YamlNode { line, value: YamlValue::Text(_), .. }) = groups.get("plugin") {
        return Err((*line, format!("this configures a plugin: {CONVERSION_ADVICE}")));
    }
    if let Some(meta) = groups.get("_meta") {
        return Err((
            meta.line,
            "this is the JSON of `ansible-inventory --list`: add --yaml to that".to_owned(),
        ));
    }

    groups
        .iter()
        .try_for_each(|(name, group)| loader.load_group(name, group))?;
    Ok(loader.warnings)
}

impl InventoryLoader<'_> {
    /// Returns the next value, or `None` at the end of a mapping, a list or the file. `level` is the number of mappings
    /// and lists around the value.
    fn next_node(&mut self, level: usize) -> Result<Option<YamlNode>, Diagnostic> {
        let (event, line) = loop {
            let invalid =
                |error: yaml_rust2::ScanError| (error.marker().line(), format!("invalid YAML: {}", error.info()));
            match self.parser.next_token().map_err(invalid)? {
                (Event::StreamStart | Event::DocumentStart | Event::DocumentEnd | Event::Nothing, _) => {}
                (event, marker) => break (event, marker.line()),
            }
        };

        let too_deep = || {
            (
                line,
                format!("the YAML is nested more than {DEPTH_MAX} levels deep: flatten it"),
            )
        };
        let (anchor, depth, value) = match event {
            Event::Scalar(text, TScalarStyle::Plain, anchor, _)
                if ["", "~", "null", "Null", "NULL"].contains(&&*text) =>
            {
                (anchor, 0, YamlValue::Null)
            }
            Event::Scalar(text, _, anchor, _) => (anchor, 0, YamlValue::Text(text.into())),
            Event::Alias(anchor) => {
                let node = self
                    .anchors
                    .get(&anchor)
                    .ok_or((line, "this alias is within its own anchor".to_owned()))?;
                return Ok(Some(YamlNode { line, ..node.clone() }));
            }
            Event::SequenceStart(anchor, _) | Event::MappingStart(anchor, _) => {
                if level >= DEPTH_MAX {
                    return Err(too_deep());
                }
                let nodes: Vec<YamlNode> =
                    std::iter::from_fn(|| self.next_node(level + 1).transpose()).collect::<Result<_, _>>()?;
                let depth = 1 + nodes.iter().map(|node| node.depth).max().unwrap_or(0);
                let value = if matches!(event, Event::SequenceStart(..)) {
                    YamlValue::List(nodes.into())
                } else {
                    YamlValue::Map(self.build_mapping(&nodes)?.into())
                };
                (anchor, depth, value)
            }
            _ => return Ok(None),
        };

        if depth > DEPTH_MAX {
            return Err(too_deep());
        }

        let node = YamlNode { line, depth, value };
        // The parser numbers anchors from 1, and gives 0 for a value without one.
        if anchor > 0 {
            self.anchors.insert(anchor, node.clone());
        }
        Ok(Some(node))
    }

    /// Builds a mapping from alternating keys and values. As in Ansible, the last of several equal keys wins, and `<<`
    /// merges other mappings into this one.
    fn build_mapping(&mut self, nodes: &[YamlNode]) -> Result<YamlMapping, Diagnostic> {
        let mut entries = YamlMapping::new();
        let mut merged = YamlMapping::new();
        for [key, node] in nodes.as_chunks().0 {
            // A key that is not a text becomes the empty name, because variables may have any keys. As the name of a
            // host or group, it is refused later.
            let name = if let YamlValue::Text(name) = &key.value {
                Rc::clone(name)
            } else {
                "".into()
            };
            if &*name == "<<" {
                let sources = if let YamlValue::List(sources) = &node.value {
                    sources
                } else {
                    std::slice::from_ref(node)
                };
                for source in sources.iter().rev() {
                    let YamlValue::Map(source) = &source.value else {
                        return Err((key.line, "`<<` needs a mapping".into()));
                    };
                    self.inventory
                        .count_work(source.len() + 1)
                        .map_err(|error| (key.line, format!("{error:#}")))?;
                    merged.extend(YamlMapping::clone(source));
                }
            } else if let Some(first) = entries.insert(name, YamlNode { line: key.line, ..node.clone() }) {
                self.warnings.push((
                    first.line,
                    format!("this key is ignored, since line {} repeats it", key.line),
                ));
            }
        }

        merged.extend(entries);
        Ok(merged)
    }

    /// Adds a group to the inventory, with its hosts and, recursively, its child groups.
    fn load_group(&mut self, name: &str, group: &YamlNode) -> Result<(), Diagnostic> {
        self.inventory
            .add_group(name)
            .map_err(|error| (group.line, format!("{error:#}")))?;
        let sections = match &group.value {
            YamlValue::Null => return Ok(()),
            YamlValue::Map(sections) => sections,
            YamlValue::Text(_) | YamlValue::List(_) => {
                return Err((
                    group.line,
                    format!("`{name}` is no group: below it write `hosts:` or `children:`"),
                ));
            }
        };

        for (key, section) in sections.iter() {
            self.inventory
                .count_work(1)
                .map_err(|error| (section.line, format!("{error:#}")))?;
            match &**key {
                "hosts" => {
                    for (pattern, host) in section_entries(key, section)?.iter() {
                        let address = host_address(pattern, host)?;
                        self.inventory
                            .add_hosts(name, pattern, address)
                            .map_err(|error| (host.line, format!("{error:#}")))?;
                    }
                }
                "children" => {
                    for (child, content) in section_entries(key, section)?.iter() {
                        self.load_group(child, content)?;
                        self.inventory.add_child(name, child);
                    }
                }
                "vars" => {}
                _ => {
                    let detail = "this key is ignored: a group has `hosts`, `children` and `vars`";
                    self.warnings.push((section.line, detail.to_owned()));
                }
            }
        }
        Ok(())
    }
}

/// Returns the entries of a group's section `hosts` or `children`. A plain text stands for a single entry.
fn section_entries(key: &str, section: &YamlNode) -> Result<Rc<YamlMapping>, Diagnostic> {
    match &section.value {
        YamlValue::Null => Ok(Rc::default()),
        YamlValue::Text(name) => {
            Ok(YamlMapping::from([(Rc::clone(name), YamlNode { value: YamlValue::Null, ..*section })]).into())
        }
        YamlValue::Map(entries) => Ok(Rc::clone(entries)),
        YamlValue::List(_) => Err((
            section.line,
            format!("`{key}` is a list: write `NAME:` on each line, without `-`"),
        )),
    }
}

/// Returns the value of a host's variable `ansible_host`, if it has a usable one.
fn host_address<'a>(pattern: &str, host: &'a YamlNode) -> Result<Option<&'a str>, Diagnostic> {
    match &host.value {
        YamlValue::Null => Ok(None),
        YamlValue::Map(variables) => Ok(match variables.get("ansible_host") {
            // A text with whitespace is not an address, but an encrypted value or a template.
            Some(YamlNode { value: YamlValue::Text(address), .. }) if !address.contains(char::is_whitespace) => {
                Some(address)
            }
            _ => None,
        }),
        YamlValue::Text(text) if text.is_empty() => Ok(None),
        YamlValue::List(list) if list.is_empty() => Ok(None),
        YamlValue::Text(_) | YamlValue::List(_) => Err((
            host.line,
            format!("only variables may follow the host `{pattern}`, each as `NAME: VALUE`"),
        )),
    }
}
