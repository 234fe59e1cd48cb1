//! Runs statements: printing, conditions, loops and assignments.

use std::rc::Rc;

use minijinja::machinery::ast::{self, Expr, Stmt};

use super::Run;
use super::output::Output;
use super::scope::{Loop, Object, Scope};
use crate::jinja::fault::{Fault, Result, fail};
use crate::jinja::value::{Entries, Value};

impl<'a> Run<'a> {
    pub(super) fn run_all(&mut self, body: &'a [Stmt<'a>], scope: &Rc<Scope<'a>>, output: &mut Output) -> Result<()> {
        self.nested(|run| {
            body.iter()
                .try_for_each(|statement| run.run_statement(statement, scope, output))
        })
    }

    /// Runs statements, and returns what they print.
    pub(super) fn capture(&mut self, body: &'a [Stmt<'a>], scope: &Rc<Scope<'a>>) -> Result<Value> {
        let mut output = Output::default();
        self.run_all(body, scope, &mut output)?;
        self.admit(output.finish())
    }

    pub(super) fn run_statement(
        &mut self,
        statement: &'a Stmt<'a>,
        scope: &Rc<Scope<'a>>,
        output: &mut Output,
    ) -> Result<()> {
        match statement {
            Stmt::EmitRaw(text) => match &*scope.template.plain_text(text.raw) {
                "" => Ok(()),
                text => output.push_text(text),
            },
            Stmt::EmitExpr(print) => self.print(&print.expr, scope, output),
            Stmt::IfCond(condition) => self.run_if(condition, scope, output),
            Stmt::ForLoop(each) => {
                let items = self.evaluate(&each.iter, scope)?;
                self.run_loop(each, &items, 0, scope, output)
            }
            Stmt::Set(set) => {
                let value = self.evaluate(&set.expr, scope)?;
                self.assign(&set.target, value, scope)
            }
            _ => self.run_compound(statement, scope, output),
        }
    }

    /// Runs the less common statements. They stand apart to keep the frames of deep recursions small.
    fn run_compound(&mut self, statement: &'a Stmt<'a>, scope: &Rc<Scope<'a>>, output: &mut Output) -> Result<()> {
        match statement {
            Stmt::SetBlock(set) => {
                let value = self.capture(&set.body, &scope.child())?;
                let value = self.filter_block(set.filter.as_ref(), value, scope)?;
                self.assign(&set.target, value, scope)
            }
            Stmt::FilterBlock(block) => {
                let value = self.capture(&block.body, &scope.child())?;
                output.push(self.filter_block(Some(&block.filter), value, scope)?)
            }
            Stmt::WithBlock(with) => {
                let inner = scope.child();
                for (target, expression) in &with.assignments {
                    let value = self.evaluate(expression, scope)?;
                    self.assign(target, value, &inner)?;
                }
                self.run_all(&with.body, &inner, output)
            }
            Stmt::Macro(definition) => {
                scope.set(
                    definition.name,
                    self.add_object(Object::Macro(definition, Rc::clone(scope)))?,
                );
                Ok(())
            }
            Stmt::CallBlock(block) => {
                let caller = self.add_object(Object::Macro(&block.macro_decl, Rc::clone(scope)))?;
                let printed = self
                    .call(&block.call, Some(caller), scope)
                    .and_then(|value| output.push(value));
                printed.map_err(|fault| fault.at(|| scope.template.locate_span(block.call_expr_span)))
            }
            Stmt::Do(action) => {
                let done = self.call(&action.call, None, scope);
                done.map(drop)
                    .map_err(|fault| fault.at(|| scope.template.locate_span(action.span())))
            }
            Stmt::Include(include) => self.include(include, scope, output),
            Stmt::Import(import) => {
                let module = self.import(&import.expr, import.span(), scope)?;
                self.assign(&import.name, module, scope)
            }
            Stmt::FromImport(import) => self.import_names(import, scope),
            Stmt::Block(block) => self.run_block(block, scope, output),
            _ => Err(Fault::unsupported(
                "`autoescape`, `break`, `continue`, or `extends` within another tag,",
            )),
        }
    }

    fn print(&mut self, expression: &'a Expr<'a>, scope: &Rc<Scope<'a>>, output: &mut Output) -> Result<()> {
        let value = self.evaluate(expression, scope)?;
        // In a variable, a list or mapping may keep undefined parts that nothing uses.
        let checked = if scope.template.path.is_some() && !matches!(value, Value::Fault(_)) {
            value.check_defined().map(drop)
        } else {
            Ok(())
        };
        checked
            .and_then(|()| output.push(value))
            .map_err(|fault| scope.locate(fault, expression))
    }

    fn run_if(&mut self, mut branch: &'a ast::IfCond<'a>, scope: &Rc<Scope<'a>>, output: &mut Output) -> Result<()> {
        loop {
            if self.holds(&branch.expr, scope)? {
                return self.run_all(&branch.true_body, scope, output);
            }
            match branch.false_body.as_slice() {
                [Stmt::IfCond(next)] => branch = next,
                otherwise => return self.run_all(otherwise, scope, output),
            }
        }
    }

    pub(super) fn run_loop(
        &mut self,
        statement: &'a ast::ForLoop<'a>,
        items: &Value,
        depth: usize,
        scope: &Rc<Scope<'a>>,
        output: &mut Output,
    ) -> Result<()> {
        let items = self.loop_items(statement, items, scope)?;
        let turns = items.items()?;
        if turns.is_empty() {
            return self.run_all(&statement.else_body, &scope.child(), output);
        }

        let state = Loop {
            statement,
            scope: Rc::clone(scope),
            items: items.clone(),
            index: 0,
            depth,
            last_seen: None,
        };
        let id = self.objects.len();
        self.objects.push(Object::Loop(state));
        for (index, item) in turns.iter().enumerate() {
            if let Object::Loop(state) = &mut self.objects[id] {
                state.index = index;
            }
            let inner = scope.child();
            inner.set("loop", Value::Object(id));
            self.assign(&statement.target, item.clone(), &inner)?;
            self.run_all(&statement.body, &inner, output)?;
        }

        // A list that the loop still held could not be appended to.
        self.objects[id] = Object::Namespace(Entries::new());
        self.allocate(size_of::<Object<'_>>())
    }

    /// Returns the list of the items that pass a loop's condition.
    fn loop_items(&mut self, statement: &'a ast::ForLoop<'a>, items: &Value, scope: &Rc<Scope<'a>>) -> Result<Value> {
        let all = items.items().map_err(|fault| scope.locate(fault, &statement.iter))?;
        let Some(condition) = &statement.filter_expr else {
            let list = if matches!(items, Value::List(_)) {
                items.clone()
            } else {
                Value::list(all.into_owned())
            };
            return self.admit(list);
        };

        let mut kept = Vec::new();
        let inner = scope.child();
        for item in all.iter() {
            self.assign(&statement.target, item.clone(), &inner)?;
            if self.holds(condition, &inner)? {
                kept.push(item.clone());
            }
        }
        self.admit(Value::list(kept))
    }

    pub(super) fn assign(&mut self, target: &'a Expr<'a>, value: Value, scope: &Rc<Scope<'a>>) -> Result<()> {
        let assigned = match target {
            Expr::Var(name) => {
                scope.set(name.id, value);
                Ok(())
            }
            Expr::List(targets) => self.unpack(&targets.items, &value, scope),
            Expr::GetAttr(field) => self.assign_field(field, value, scope),
            _ => Err(Fault::invalid("only a name can be assigned to")),
        };
        assigned.map_err(|fault| scope.locate(fault, target))
    }

    fn unpack(&mut self, targets: &'a [Expr<'a>], value: &Value, scope: &Rc<Scope<'a>>) -> Result<()> {
        let items = value.items()?;
        if items.len() != targets.len() {
            fail!(
                "the value does not have {} items. Did you mean `.items()`?",
                targets.len()
            );
        }
        targets
            .iter()
            .zip(items.iter())
            .try_for_each(|(target, item)| self.assign(target, item.clone(), scope))
    }

    fn assign_field(&mut self, field: &'a ast::GetAttr<'a>, value: Value, scope: &Rc<Scope<'a>>) -> Result<()> {
        if let Value::Object(id) = self.evaluate(&field.expr, scope)?
            && let Object::Namespace(fields) = &mut self.objects[id]
        {
            fields.insert(field.name.into(), value);
            return Ok(());
        }
        fail!("only a field of a `namespace()` can be assigned to")
    }
}
