//! The values in templates, which compare and iterate as Python's do.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, OnceLock};

use indexmap::IndexMap;

use super::fault::{Fault, FaultKind, Result, fail};
use super::template::Template;

/// The largest size of a value, in bytes.
const SIZE_MAX: usize = 16 << 20;
/// The deepest nesting of lists and mappings.
const DEPTH_MAX: usize = 64;

#[derive(Clone)]
pub(super) enum Value {
    None,
    Bool(bool),
    Integer(i64),
    Float(f64),
    Text(Arc<str>),
    List(Arc<List>),
    Map(Arc<Map>),
    /// A value that is undefined or could not be computed. It is an error only when it is used.
    Fault(Fault),
    /// A text in a variable of the host with this index. It is rendered before any filter or operator sees it.
    Deferred(Arc<DeferredText>, usize),
    /// The index of a macro, a namespace or a loop among the objects of the run.
    Object(usize),
}

/// A text in a variable that is a template. Hosts that have the same text share it.
pub(super) struct DeferredText {
    pub(super) source: String,
    pub(super) parsed: OnceLock<Result<Template>>,
}

pub(super) struct List {
    pub(super) items: Vec<Value>,
    pub(super) is_tuple: bool,
    pub(super) extent: Extent,
}

pub(super) type Entries = IndexMap<Value, Value>;

pub(super) struct Map {
    pub(super) entries: Entries,
    pub(super) kind: MapKind,
    pub(super) extent: Extent,
}

/// Ansible has more entries in the mappings of hosts and facts, so a template may only look up single keys in them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MapKind {
    Plain,
    /// One host in `hostvars`.
    Host,
    Facts,
    /// The secrets that a file declares. A missing one must not pass as undefined, and give way to a default.
    Secrets,
}

/// What a value contains. Lists and mappings remember it, so that checking the limits takes no walk through them.
#[derive(Clone, Copy, Default)]
pub(super) struct Extent {
    /// The approximate number of bytes, in which a shared part counts each time it occurs.
    size: usize,
    depth: usize,
    pub(super) has_deferred: bool,
    pub(super) has_faults: bool,
}

impl Extent {
    /// Returns the extent of a list or mapping after `items` have been added to it.
    pub(super) fn with<'a>(self, items: impl IntoIterator<Item = &'a Value>) -> Self {
        items.into_iter().map(Value::extent).fold(self, |sum, item| Self {
            size: sum.size.saturating_add(item.size).saturating_add(size_of::<Value>()),
            depth: sum.depth.max(item.depth + 1),
            has_deferred: sum.has_deferred || item.has_deferred,
            has_faults: sum.has_faults || item.has_faults,
        })
    }

    /// Returns the extent after the items of a list with the extent `growth` have been added, `levels` further down.
    pub(super) fn grown(self, growth: Self, levels: usize) -> Result<Self> {
        let grown = Self {
            size: self.size.saturating_add(growth.size),
            depth: self.depth.max(growth.depth + levels),
            has_faults: self.has_faults || growth.has_faults,
            ..self
        };
        grown.check().map(|()| grown)
    }

    pub(super) fn size(self) -> usize {
        self.size
    }

    pub(super) fn check(self) -> Result<()> {
        if self.depth > DEPTH_MAX {
            fail!("a value is nested more than {DEPTH_MAX} levels deep: flatten it");
        }
        check_size(self.size)
    }
}

/// Fails if a value of this many bytes would be too large. Call it before building a value that can outgrow its input.
pub(super) fn check_size(bytes: usize) -> Result<()> {
    if bytes > SIZE_MAX {
        fail!("a value has more than {} MiB: shorten it", SIZE_MAX >> 20);
    }
    Ok(())
}

impl Value {
    pub(super) fn list(items: Vec<Self>) -> Self {
        let extent = Extent::default().with(&items);
        Self::List(Arc::new(List { items, is_tuple: false, extent }))
    }

    pub(super) fn tuple(items: Vec<Self>) -> Self {
        let extent = Extent::default().with(&items);
        Self::List(Arc::new(List { items, is_tuple: true, extent }))
    }

    pub(super) fn map(entries: Entries) -> Self {
        Self::map_of_kind(entries, MapKind::Plain)
    }

    pub(super) fn map_of_kind(entries: Entries, kind: MapKind) -> Self {
        let extent = match kind {
            MapKind::Plain => Extent::default().with(entries.keys().chain(entries.values())),
            // The entries are reached only one at a time, and are rendered then.
            MapKind::Host | MapKind::Facts | MapKind::Secrets => Extent::default(),
        };
        Self::Map(Arc::new(Map { entries, kind, extent }))
    }

    pub(super) fn undefined() -> Self {
        Self::Fault(Fault::new(FaultKind::Undefined, "undefined value"))
    }

    pub(super) fn extent(&self) -> Extent {
        match self {
            Self::Text(text) => Extent { size: text.len(), ..Extent::default() },
            Self::List(list) => list.extent,
            Self::Map(map) => map.extent,
            Self::Fault(_) => Extent { has_faults: true, ..Extent::default() },
            Self::Deferred(..) => Extent { has_deferred: true, ..Extent::default() },
            Self::None | Self::Bool(_) | Self::Integer(_) | Self::Float(_) | Self::Object(_) => Extent::default(),
        }
    }

    /// Returns the number of bytes that only this value holds, as a value that has just been made does.
    pub(super) fn own_bytes(&self) -> usize {
        let in_slot = |item: &Self| size_of::<Self>() + item.own_bytes();
        match self {
            Self::Text(text) if Arc::strong_count(text) == 1 => text.len(),
            Self::List(list) if Arc::strong_count(list) == 1 => list.items.iter().map(in_slot).sum(),
            Self::Map(map) if Arc::strong_count(map) == 1 => {
                map.entries.iter().map(|(key, item)| in_slot(key) + in_slot(item)).sum()
            }
            _ => 0,
        }
    }

    /// Returns the name that Python has for the type.
    pub(super) fn type_name(&self) -> &'static str {
        match self {
            Self::None => "NoneType",
            Self::Bool(_) => "bool",
            Self::Integer(_) => "int",
            Self::Float(_) => "float",
            Self::Text(_) | Self::Deferred(..) => "str",
            Self::List(list) if list.is_tuple => "tuple",
            Self::List(_) => "list",
            Self::Map(_) => "dict",
            Self::Fault(_) => "undefined",
            Self::Object(_) => "object",
        }
    }

    /// Returns the error for a value that is not what an operation `needs`.
    pub(super) fn mismatch(&self, needs: &str) -> Fault {
        match self {
            Self::Fault(fault) => fault.clone(),
            _ => Fault::invalid(format!(
                "this needs {needs}, but got a value of type {}",
                self.type_name()
            )),
        }
    }

    pub(super) fn is_undefined(&self) -> bool {
        matches!(self, Self::Fault(fault) if fault.is_undefined())
    }

    /// Fails if the value is a fault, or contains one.
    pub(super) fn check_defined(&self) -> Result<&Self> {
        match self {
            Self::Fault(fault) => return Err(fault.clone()),
            Self::List(list) if list.extent.has_faults => {
                list.items.iter().try_for_each(|item| item.check_defined().map(drop))?;
            }
            Self::Map(map) if map.extent.has_faults => {
                map.entries
                    .values()
                    .try_for_each(|item| item.check_defined().map(drop))?;
            }
            _ => {}
        }
        Ok(self)
    }

    pub(super) fn is_true(&self) -> Result<bool> {
        Ok(match self {
            Self::None => false,
            Self::Bool(value) => *value,
            Self::Integer(number) => *number != 0,
            Self::Float(number) => *number != 0.0,
            Self::Text(text) => !text.is_empty(),
            Self::List(list) => !list.items.is_empty(),
            Self::Map(map) => !map.entries.is_empty(),
            Self::Fault(fault) if fault.kind() == FaultKind::Blank => false,
            Self::Fault(fault) => return Err(fault.clone()),
            Self::Deferred(..) | Self::Object(_) => true,
        })
    }

    pub(super) fn as_text(&self) -> Result<&str> {
        match self {
            Self::Text(text) => Ok(text),
            _ => Err(self.mismatch("a text")),
        }
    }

    pub(super) fn as_integer(&self) -> Result<i64> {
        self.integer().ok_or_else(|| self.mismatch("a whole number"))
    }

    pub(super) fn as_float(&self) -> Result<f64> {
        self.number().ok_or_else(|| self.mismatch("a number"))
    }

    /// Returns the value of a whole number. As in Python, a boolean is one.
    pub(super) fn integer(&self) -> Option<i64> {
        match self {
            Self::Bool(value) => Some(i64::from(*value)),
            Self::Integer(number) => Some(*number),
            _ => None,
        }
    }

    pub(super) fn number(&self) -> Option<f64> {
        match self {
            Self::Float(number) => Some(*number),
            _ => self.integer().map(|number| number as f64),
        }
    }

    /// Returns all entries of a mapping.
    pub(super) fn as_entries(&self) -> Result<&Entries> {
        match self {
            Self::Map(map) if map.kind == MapKind::Plain => Ok(&map.entries),
            Self::Map(map) if map.kind == MapKind::Secrets => fail!("name a single secret, as in secrets[\"NAME\"]"),
            Self::Map(_) => fail!("Ansible has more facts and variables of a host than Hearsay: name a single one"),
            _ => Err(self.mismatch("a mapping")),
        }
    }

    /// Returns what a loop gets: the items of a list, the keys of a mapping, or the characters of a text.
    pub(super) fn items(&self) -> Result<Cow<'_, [Self]>> {
        Ok(match self {
            Self::List(list) => Cow::Borrowed(&list.items),
            Self::Map(_) => self.as_entries()?.keys().cloned().collect(),
            Self::Text(text) => {
                check_size(text.len() * size_of::<Self>())?;
                text.chars().map(|character| character.to_string().into()).collect()
            }
            _ => return Err(self.mismatch("a list")),
        })
    }

    /// Works like Python's `==`, but fails if a part of either value is undefined.
    pub(super) fn equals(&self, other: &Self) -> Result<bool> {
        Ok(self.check_defined()? == other.check_defined()?)
    }

    /// Orders two values as Python's `<` does, and fails where that does.
    pub(super) fn compare(&self, other: &Self) -> Result<Ordering> {
        match (self.check_defined()?, other.check_defined()?) {
            (Self::Text(left), Self::Text(right)) => Ok(left.cmp(right)),
            (Self::Integer(left), Self::Integer(right)) => Ok(left.cmp(right)),
            (Self::List(left), Self::List(right)) => {
                let different = left.items.iter().zip(&right.items).find(|(left, right)| left != right);
                let by_length = left.items.len().cmp(&right.items.len());
                different.map_or(Ok(by_length), |(left, right)| left.compare(right))
            }
            _ if let Some(order) = self.number().zip(other.number()).and_then(|(a, b)| a.partial_cmp(&b)) => Ok(order),
            _ => fail!(
                "values of the types {} and {} have no order: convert one, for example with `| int`",
                self.type_name(),
                other.type_name()
            ),
        }
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::None, Self::None) => true,
            (Self::Text(left), Self::Text(right)) => left == right,
            (Self::Integer(left), Self::Integer(right)) => left == right,
            (Self::List(left), Self::List(right)) => left.is_tuple == right.is_tuple && left.items == right.items,
            (Self::Map(left), Self::Map(right)) if left.kind != MapKind::Plain => Arc::ptr_eq(left, right),
            (Self::Map(left), Self::Map(right)) => left.entries == right.entries,
            (Self::Object(left), Self::Object(right)) => left == right,
            _ => self.number().is_some_and(|number| Some(number) == other.number()),
        }
    }
}

impl Eq for Value {}

impl Hash for Value {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        match self {
            Self::Text(text) => text.hash(hasher),
            Self::List(list) => list.items.hash(hasher),
            Self::Map(map) => map.entries.len().hash(hasher),
            // 1, 1.0 and True are the same key.
            _ => self.number().map(|number| number as i64).hash(hasher),
        }
    }
}

/// Lets a mapping be searched for a text without making a value of it.
impl indexmap::Equivalent<Value> for str {
    fn equivalent(&self, key: &Value) -> bool {
        matches!(key, Value::Text(text) if **text == *self)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.into())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text.into())
    }
}

impl From<bool> for Value {
    fn from(value: bool) -> Self {
        Self::Bool(value)
    }
}

impl From<usize> for Value {
    fn from(count: usize) -> Self {
        Self::Integer(count as i64)
    }
}

impl<T: Into<Self>> FromIterator<T> for Value {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self::list(items.into_iter().map(Into::into).collect())
    }
}
