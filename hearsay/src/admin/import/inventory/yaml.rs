//! Parses Ansible inventories in YAML, which includes JSON, for `hearsay host import`.

use std::rc::Rc;

use hearsay_control::model::inventory::Variables;

use super::document::{YamlMapping, YamlNode, YamlReader, YamlValue};
use super::{CONVERSION_ADVICE, Diagnostic, Inventory};

/// Adds the groups of a document to the inventory.
struct InventoryLoader<'a> {
    reader: YamlReader<'a>,
    inventory: &'a mut Inventory,
}

/// Adds the hosts, groups and variables of a YAML file to an inventory, and returns the warnings.
pub(super) fn read(text: &str, inventory: &mut Inventory) -> Result<Vec<Diagnostic>, Diagnostic> {
    let mut loader = InventoryLoader { reader: YamlReader::new(text), inventory };
    let root = loader.reader.document()?;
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
    groups
        .iter()
        .try_for_each(|(name, group)| loader.load_group(name, group))?;
    Ok(loader.reader.warnings)
}

impl InventoryLoader<'_> {
    /// Adds a group to the inventory, with its hosts and, recursively, its child groups.
    fn load_group(&mut self, name: &str, group: &YamlNode) -> Result<(), Diagnostic> {
        let at = |line: usize| move |error: anyhow::Error| (line, format!("{error:#}"));
        self.inventory.add_group(name).map_err(at(group.line))?;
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
            self.inventory.work.count_at(section.line, 1)?;
            match &**key {
                "hosts" => {
                    for (pattern, host) in section_entries(key, section)?.iter() {
                        let variables = self.host_variables(pattern, host)?;
                        self.inventory
                            .add_hosts(name, pattern, variables)
                            .map_err(at(host.line))?;
                    }
                }
                "children" => {
                    for (child, content) in section_entries(key, section)?.iter() {
                        self.load_group(child, content)?;
                        self.inventory.add_child(name, child);
                    }
                }
                "vars" => {
                    let variables = self.reader.variables(section)?;
                    self.inventory
                        .variables
                        .add_to_group(name, variables)
                        .map_err(at(section.line))?;
                }
                _ => {
                    let detail = "this key is ignored: a group has `hosts`, `children` and `vars`";
                    self.reader.warnings.push((section.line, detail.to_owned()));
                }
            }
        }
        Ok(())
    }

    fn host_variables(&mut self, pattern: &str, host: &YamlNode) -> Result<Variables, Diagnostic> {
        match &host.value {
            YamlValue::Null | YamlValue::Map(_) => self.reader.variables(host),
            YamlValue::Text(text) if text.is_empty() => Ok(Variables::new()),
            YamlValue::List(list) if list.is_empty() => Ok(Variables::new()),
            YamlValue::Text(_) | YamlValue::List(_) => Err((
                host.line,
                format!("only variables may follow the host `{pattern}`, each as `NAME: VALUE`"),
            )),
        }
    }
}

/// Returns the entries of a group's section `hosts` or `children`. A plain text stands for a single entry.
fn section_entries(key: &str, section: &YamlNode) -> Result<Rc<YamlMapping>, Diagnostic> {
    match &section.value {
        YamlValue::Null => Ok(Rc::default()),
        YamlValue::Text(name) => Ok(YamlMapping::from([(Rc::clone(name), YamlNode::null(section.line))]).into()),
        YamlValue::Map(entries) => Ok(Rc::clone(entries)),
        YamlValue::List(_) => Err((
            section.line,
            format!("`{key}` is a list: write `NAME:` on each line, without `-`"),
        )),
    }
}
