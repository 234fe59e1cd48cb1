//! Runs the syntax tree of a template for one host, within limits on time, memory and depth.

mod calls;
mod expressions;
mod includes;
mod mutation;
mod output;
mod scope;
mod statements;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Renderer;
use super::fault::{Fault, Result, fail};
use super::filters::patterns::PatternCache;
use super::hosts::missing_variable;
use super::template::{Template, count_final_newlines};
use super::value::{DeferredText, Entries, MapKind, Value};
use super::{operators, python};
use output::Output;
use scope::{Object, Scope};

/// The longest time for one file on one host.
const TIME_MAX: Duration = Duration::from_secs(5);
/// The largest sum of the sizes of all values that are made for one file, in bytes.
const ALLOCATED_BYTES_MAX: usize = 256 << 20;
/// The deepest nesting of expressions, statements, macros, files and variables, all counted together.
const DEPTH_MAX: usize = 150;
/// The number of steps after which the clock is read again.
const STEPS_PER_CHECK: u32 = 16;

/// The state of rendering one file for one host.
pub(super) struct Run<'a> {
    renderer: &'a Renderer,
    /// The `#jinja2:` header of the file.
    header: &'a str,
    /// The folder of the file, with a final slash. Includes are also looked for there.
    folder: &'a str,
    secrets: &'a BTreeMap<String, String>,
    has_read_secrets: bool,
    objects: Vec<Object<'a>>,
    /// The results of deferred texts, by the address of the text and the host. `None` while one is being rendered.
    resolved: HashMap<(usize, usize), Option<Value>>,
    deadline: Instant,
    steps: u32,
    allocated_bytes: usize,
    depth: usize,
    /// The limit that has been exceeded. From then on every step fails, also if a fault is only kept as a value.
    exhausted: Option<Fault>,
}

impl<'a> Run<'a> {
    pub(super) fn new(renderer: &'a Renderer, header: &'a str, secrets: &'a BTreeMap<String, String>) -> Self {
        Self {
            renderer,
            header,
            folder: "",
            secrets,
            has_read_secrets: false,
            objects: Vec::new(),
            resolved: HashMap::new(),
            deadline: Instant::now() + TIME_MAX,
            steps: 0,
            allocated_bytes: 0,
            depth: 0,
            exhausted: None,
        }
    }

    pub(super) fn render_file(mut self, template: &'a Template, host: usize) -> Result<String> {
        let path = template.path.as_deref().unwrap_or_default();
        self.folder = &path[..path.rfind('/').map_or(0, |slash| slash + 1)];
        let text = self.render(template, host).and_then(|value| match value {
            Value::None => Ok(String::new()),
            value => Ok(python::printed(&value)?.into_owned()),
        });
        text.map_err(|fault| fault.at(|| (path.to_owned(), "")))
    }

    /// Returns the value of a whole template. It is a text, unless the template prints only one value.
    fn render(&mut self, template: &'a Template, host: usize) -> Result<Value> {
        let mut output = Output::default();
        self.run_template(&Scope::root(template, host), &mut output)?;

        Ok(match output.finish() {
            Value::Text(text) => {
                let missing = template.final_newlines.saturating_sub(count_final_newlines(&text));
                [&*text, &"\n".repeat(missing)].concat().into()
            }
            Value::List(list) if list.is_tuple => Value::list(list.items.clone()),
            value => value,
        })
    }

    /// Returns a variable of a host, in which templates are still deferred.
    fn variable(&mut self, host: usize, name: &str) -> Value {
        let own = self.renderer.hosts.variable(host, name);
        match (name, own) {
            ("hostvars", _) => self.renderer.hosts.hostvars.clone(),
            ("secrets", _) if own.is_none() || !self.secrets.is_empty() => {
                self.has_read_secrets |= !self.secrets.is_empty();
                let entry = |(name, value): (&String, &String)| (name.as_str().into(), value.as_str().into());
                Value::map_of_kind(self.secrets.iter().map(entry).collect(), MapKind::Secrets)
            }
            (_, Some(value)) => value.clone(),
            // As in Ansible, `hostvars` lacks these two.
            ("ansible_host", None) => self.variable(host, "inventory_hostname"),
            ("ansible_managed", None) => "Ansible managed".into(),
            (_, None) => Value::Fault(missing_variable(name)),
        }
    }

    /// Renders all deferred texts in a value. Those that fail become faults, since they may never be used.
    fn resolve(&mut self, value: Value) -> Value {
        if !value.extent().has_deferred {
            return value;
        }

        let resolved = self.nested(|run| {
            Ok(match &value {
                Value::Deferred(text, host) => run.resolve_text(text, *host),
                Value::List(list) => list.items.iter().map(|item| run.resolve(item.clone())).collect(),
                Value::Map(map) => {
                    let entries = map
                        .entries
                        .iter()
                        .map(|(key, item)| (key.clone(), run.resolve(item.clone())));
                    Value::map(entries.collect::<Entries>())
                }
                _ => value.clone(),
            })
        });
        resolved
            .and_then(|value| self.admit(value))
            .unwrap_or_else(Value::Fault)
    }

    fn resolve_text(&mut self, text: &Arc<DeferredText>, host: usize) -> Value {
        let key = (Arc::as_ptr(text).addr(), host);
        match self.resolved.get(&key) {
            Some(Some(value)) => return value.clone(),
            Some(None) => return Value::Fault(Fault::invalid("a variable is defined by itself")),
            None => self.resolved.insert(key, None),
        };

        let text = self.renderer.hosts.text(text);
        let value = match text.parsed.get_or_init(|| Template::of_variable(&text.source)) {
            Ok(template) => self.render(template, host),
            Err(fault) => Err(fault.clone()),
        };
        let value = value.unwrap_or_else(|fault| Value::Fault(fault.passed_on()));

        // A fault may be due to a cycle that exists only on this way to the variable.
        if value.extent().has_faults {
            self.resolved.remove(&key);
        } else {
            self.resolved.insert(key, Some(value.clone()));
        }
        value
    }

    /// Returns `container[key]`, for a filter.
    pub(super) fn item(&mut self, container: &Value, key: &Value) -> Value {
        self.resolve(operators::item(container, key))
    }

    pub(super) fn patterns(&self) -> &PatternCache {
        &self.renderer.patterns
    }

    /// Returns a computed text for an error message, unless it could derive from a secret.
    pub(super) fn quotable<'t>(&self, text: &'t str) -> &'t str {
        if self.has_read_secrets {
            "(not shown, since the template reads secrets)"
        } else {
            text
        }
    }

    /// Checks a new value against the limits.
    pub(super) fn admit(&mut self, value: Value) -> Result<Value> {
        value.extent().check()?;
        self.allocate(value.own_bytes())?;
        Ok(value)
    }

    fn allocate(&mut self, bytes: usize) -> Result<()> {
        self.allocated_bytes = self.allocated_bytes.saturating_add(bytes);
        if self.allocated_bytes > ALLOCATED_BYTES_MAX {
            let message = format!(
                "the template uses more than {} MiB: simplify it",
                ALLOCATED_BYTES_MAX >> 20
            );
            self.exhausted = Some(Fault::invalid(message));
        }
        self.step()
    }

    /// Fails if a limit has been exceeded.
    pub(super) fn step(&mut self) -> Result<()> {
        self.steps = self.steps.wrapping_add(1);
        if self.steps.is_multiple_of(STEPS_PER_CHECK) && Instant::now() > self.deadline {
            let message = format!(
                "the template takes more than {} seconds: simplify it",
                TIME_MAX.as_secs()
            );
            self.exhausted = Some(Fault::invalid(message));
        }
        self.exhausted.clone().map_or(Ok(()), Err)
    }

    /// Runs `inner` one level deeper.
    pub(super) fn nested<T>(&mut self, inner: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.step()?;
        if self.depth == DEPTH_MAX {
            fail!("expressions, macros, files and variables are nested more than {DEPTH_MAX} levels deep");
        }
        self.depth += 1;
        let result = inner(self);
        self.depth -= 1;
        result
    }

    fn add_object(&mut self, object: Object<'a>) -> Result<Value> {
        // An object keeps its scope alive, which counts as a few more objects.
        self.allocate(8 * size_of::<Object<'_>>())?;
        self.objects.push(object);
        Ok(Value::Object(self.objects.len() - 1))
    }
}
