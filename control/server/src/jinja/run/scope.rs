//! The names that a template has set, and the objects that they can refer to.

use std::cell::RefCell;
use std::rc::Rc;

use minijinja::machinery::ast::{self, Expr};

use crate::jinja::fault::Fault;
use crate::jinja::template::Template;
use crate::jinja::value::{Entries, Value};

/// The names of a template, a macro's call or one turn of a loop.
pub(super) struct Scope<'a> {
    /// The template whose statements run in this scope.
    pub(super) template: &'a Template,
    /// The host whose variables are visible. A file that is imported without `with context` sees none.
    pub(super) host: Option<usize>,
    pub(super) names: RefCell<Vec<(&'a str, Value)>>,
    parent: Option<Rc<Self>>,
}

/// A value that refers to the syntax tree, or that changes in place.
pub(super) enum Object<'a> {
    Macro(&'a ast::Macro<'a>, Rc<Scope<'a>>),
    Namespace(Entries),
    Loop(Loop<'a>),
    /// The versions of a block that `super()` has not reached yet.
    Blocks(Vec<Block<'a>>, Rc<Scope<'a>>),
}

pub(super) type Block<'a> = (&'a ast::Block<'a>, &'a Template);

/// The variable `loop`.
pub(super) struct Loop<'a> {
    pub(super) statement: &'a ast::ForLoop<'a>,
    /// The scope around the loop.
    pub(super) scope: Rc<Scope<'a>>,
    pub(super) items: Value,
    pub(super) index: usize,
    /// The number of recursive calls that have led here.
    pub(super) depth: usize,
    /// The arguments of the last call of `loop.changed`.
    pub(super) last_seen: Option<Value>,
}

impl<'a> Scope<'a> {
    pub(super) fn root(template: &'a Template, host: usize) -> Rc<Self> {
        Rc::new(Self {
            template,
            host: Some(host),
            names: RefCell::default(),
            parent: None,
        })
    }

    pub(super) fn isolated(template: &'a Template) -> Rc<Self> {
        Rc::new(Self {
            template,
            host: None,
            names: RefCell::default(),
            parent: None,
        })
    }

    pub(super) fn child(self: &Rc<Self>) -> Rc<Self> {
        self.child_in(self.template)
    }

    pub(super) fn child_in(self: &Rc<Self>, template: &'a Template) -> Rc<Self> {
        let parent = Some(Rc::clone(self));
        Rc::new(Self {
            template,
            host: self.host,
            names: RefCell::default(),
            parent,
        })
    }

    pub(super) fn set(&self, name: &'a str, value: Value) {
        let mut names = self.names.borrow_mut();
        match names.iter_mut().find(|(own, _)| *own == name) {
            Some((_, slot)) => *slot = value,
            None => names.push((name, value)),
        }
    }

    /// Calls `visit` with the value of a name in the innermost scope that has it.
    pub(super) fn with_name<T>(&self, name: &str, visit: impl FnOnce(&mut Value) -> T) -> Option<T> {
        let mut scope = self;
        loop {
            if let Some((_, value)) = scope.names.borrow_mut().iter_mut().find(|(own, _)| *own == name) {
                return Some(visit(value));
            }
            scope = scope.parent.as_ref()?;
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<Value> {
        self.with_name(name, |value| value.clone())
    }

    pub(super) fn locate(&self, fault: Fault, expression: &Expr<'_>) -> Fault {
        fault.at(|| self.template.locate(expression))
    }
}

impl Loop<'_> {
    pub(super) fn attribute(&self, name: &str) -> Option<Value> {
        let Value::List(list) = &self.items else { return None };
        let (index, length) = (self.index, list.items.len());
        Some(match name {
            "index" => (index + 1).into(),
            "index0" => index.into(),
            "revindex" => (length - index).into(),
            "revindex0" => (length - index - 1).into(),
            "first" => (index == 0).into(),
            "last" => (index + 1 == length).into(),
            "length" => length.into(),
            "depth" => (self.depth + 1).into(),
            "depth0" => self.depth.into(),
            "previtem" => list.items.get(index.checked_sub(1)?)?.clone(),
            "nextitem" => list.items.get(index + 1)?.clone(),
            _ => return None,
        })
    }
}
