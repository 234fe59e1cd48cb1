//! Parses a YAML document into nodes, and converts nodes to variables. The library's own tree is not used, because it
//! has no line numbers and copies the content of each alias.

use std::collections::BTreeMap;
use std::rc::Rc;

use hearsay_control::model::inventory::{DEPTH_MAX as VARIABLE_DEPTH_MAX, Variable, Variables};
use indexmap::IndexMap;
use yaml_rust2::parser::{Event, Parser};
use yaml_rust2::scanner::TScalarStyle;

use super::{Diagnostic, Work, scalars, variables};

/// The deepest allowed nesting of mappings and lists, including the nesting that aliases add.
const DEPTH_MAX: usize = 100;

/// A YAML value with its line number. An alias shares the content of its anchor.
#[derive(Clone)]
pub(super) struct YamlNode {
    pub(super) line: usize,
    /// The number of levels of mappings and lists in the value. It is 0 for a scalar.
    depth: usize,
    /// The tag without its `!` or `!!`.
    tag: Option<Rc<str>>,
    /// Whether the value is a scalar without quotes, whose type depends on its text.
    is_plain: bool,
    /// The same for the key under which a mapping has the value.
    has_plain_key: bool,
    pub(super) value: YamlValue,
}

#[derive(Clone)]
pub(super) enum YamlValue {
    Null,
    Text(Rc<str>),
    List(Rc<[YamlNode]>),
    Map(Rc<YamlMapping>),
}

/// The entries of a mapping, in the order of the file. Each value has the line number of its key.
pub(super) type YamlMapping = IndexMap<Rc<str>, YamlNode>;

pub(super) struct YamlReader<'a> {
    parser: Parser<std::str::Chars<'a>>,
    anchors: BTreeMap<usize, YamlNode>,
    work: Work,
    pub(super) warnings: Vec<Diagnostic>,
}

impl YamlNode {
    pub(super) fn null(line: usize) -> Self {
        Self {
            line,
            depth: 0,
            tag: None,
            is_plain: false,
            has_plain_key: false,
            value: YamlValue::Null,
        }
    }
}

impl<'a> YamlReader<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self {
            parser: Parser::new_from_str(text),
            anchors: BTreeMap::new(),
            work: Work::default(),
            warnings: Vec::new(),
        }
    }

    /// Returns the only document of the text.
    pub(super) fn document(&mut self) -> Result<YamlNode, Diagnostic> {
        let Some(root) = self.next_node(0)? else {
            return Ok(YamlNode::null(1));
        };
        match self.next_node(0)? {
            Some(second) => Err((
                second.line,
                "this is a second YAML document: Ansible reads files with one".to_owned(),
            )),
            None => Ok(root),
        }
    }

    /// Converts a mapping of names and values.
    pub(super) fn variables(&mut self, node: &YamlNode) -> Result<Variables, Diagnostic> {
        let entries = match &node.value {
            YamlValue::Null => return Ok(Variables::new()),
            YamlValue::List(items) if items.is_empty() => return Ok(Variables::new()),
            YamlValue::Map(entries) => entries,
            _ => {
                return Err((
                    node.line,
                    "variables are written as `NAME: VALUE`, one on each line".to_owned(),
                ));
            }
        };

        let mut variables = Variables::new();
        for (name, node) in entries.iter().filter(|(name, _)| !variables::is_password(name)) {
            if node.depth > VARIABLE_DEPTH_MAX {
                return Err((
                    node.line,
                    format!("the value is nested more than {VARIABLE_DEPTH_MAX} levels deep: flatten it"),
                ));
            }
            let is_unsafe = false;
            variables.insert(name.to_string(), self.convert(node, is_unsafe)?);
        }
        Ok(variables)
    }

    /// Converts a value. `is_unsafe` is true below the tag `!unsafe`, where no text is a template.
    fn convert(&mut self, node: &YamlNode, is_unsafe: bool) -> Result<Variable, Diagnostic> {
        let tag = node.tag.as_deref();
        let is_unsafe = is_unsafe || tag == Some("unsafe");
        let bytes = if let YamlValue::Text(text) = &node.value {
            text.len()
        } else {
            0
        };
        self.work.count_at(node.line, variables::work_for_text(bytes))?;

        let converted = match (&node.value, tag) {
            (_, Some("vault" | "vault-encrypted")) => Err(variables::VAULT_REASON),
            (YamlValue::Null, None | Some("null" | "unsafe")) => Ok(Variable::Null),
            (YamlValue::Text(text), None | Some("unsafe")) if node.is_plain => scalars::of_yaml(text),
            (YamlValue::Text(text), None | Some("str" | "unsafe")) => Ok(Variable::from(&**text)),
            (YamlValue::List(items), None | Some("seq" | "unsafe")) => Ok(Variable::List(
                items
                    .iter()
                    .map(|item| self.convert(item, is_unsafe))
                    .collect::<Result<_, _>>()?,
            )),
            (YamlValue::Map(entries), None | Some("map" | "unsafe")) => {
                let mut converted = Vec::new();
                for (key, item) in entries.iter() {
                    self.work.count_at(item.line, variables::work_for_text(key.len()))?;
                    let typed = item.has_plain_key.then(|| scalars::of_yaml(key).ok()).flatten();
                    converted.push((
                        typed.unwrap_or_else(|| Variable::from(&**key)),
                        self.convert(item, is_unsafe)?,
                    ));
                }
                Ok(Variable::Map(converted))
            }
            _ => Err("it has a tag of YAML: remove that"),
        };

        Ok(match converted {
            Ok(Variable::Text(text)) if is_unsafe => variables::without_templating(text),
            Ok(variable) => variable,
            Err(reason) => variables::withhold(reason, node.line, &mut self.warnings),
        })
    }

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
        let mut node = YamlNode::null(line);
        let is_list = matches!(event, Event::SequenceStart(..));
        let (anchor, tag) = match event {
            Event::Scalar(text, style, anchor, tag) => {
                node.is_plain = style == TScalarStyle::Plain;
                if !node.is_plain || !scalars::YAML_NULLS.contains(&&*text) {
                    node.value = YamlValue::Text(text.into());
                }
                (anchor, tag)
            }
            Event::Alias(anchor) => {
                let node = self
                    .anchors
                    .get(&anchor)
                    .ok_or((line, "this alias is within its own anchor".to_owned()))?;
                return Ok(Some(YamlNode { line, ..node.clone() }));
            }
            Event::SequenceStart(anchor, tag) | Event::MappingStart(anchor, tag) => {
                if level >= DEPTH_MAX {
                    return Err(too_deep());
                }
                let nodes: Vec<YamlNode> =
                    std::iter::from_fn(|| self.next_node(level + 1).transpose()).collect::<Result<_, _>>()?;
                node.depth = 1 + nodes.iter().map(|node| node.depth).max().unwrap_or(0);
                node.value = if is_list {
                    YamlValue::List(nodes.into())
                } else {
                    YamlValue::Map(self.build_mapping(&nodes)?.into())
                };
                (anchor, tag)
            }
            _ => return Ok(None),
        };

        if node.depth > DEPTH_MAX {
            return Err(too_deep());
        }
        node.tag = tag.map(|tag| tag.suffix.into());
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
            let name = match &key.value {
                YamlValue::Text(name) => Rc::clone(name),
                // As the name of a host or group, this is refused later.
                YamlValue::Null => "".into(),
                YamlValue::List(_) | YamlValue::Map(_) => {
                    let detail = "a key cannot be a list or mapping: put a value that begins with `{{` in quotes";
                    return Err((key.line, detail.to_owned()));
                }
            };

            let entry = YamlNode {
                line: key.line,
                has_plain_key: key.is_plain,
                ..node.clone()
            };
            if &*name == "<<" && key.is_plain {
                let sources = if let YamlValue::List(sources) = &node.value {
                    sources
                } else {
                    std::slice::from_ref(node)
                };
                for source in sources.iter().rev() {
                    let YamlValue::Map(source) = &source.value else {
                        return Err((key.line, "`<<` needs a mapping".into()));
                    };
                    self.work.count_at(key.line, source.len() + 1)?;
                    merged.extend(YamlMapping::clone(source));
                }
            } else if let Some(first) = entries.insert(name, entry) {
                self.warnings.push((
                    first.line,
                    format!("this key is ignored, since line {} repeats it", key.line),
                ));
            }
        }

        merged.extend(entries);
        Ok(merged)
    }
}
