//! Evaluates expressions.

use std::rc::Rc;

use minijinja::machinery::ast::{self, BinOpKind, Expr, Spanned, UnaryOpKind};
use minijinja::value::ValueKind;

use super::Run;
use super::scope::{Object, Scope};
use crate::jinja::fault::{Fault, FaultKind, Result};
use crate::jinja::value::{Entries, Value};
use crate::jinja::{filters, operators, predicates};

impl<'a> Run<'a> {
    /// Returns the value of an expression, which may be a fault, but has nothing deferred.
    pub(super) fn evaluate(&mut self, expression: &'a Expr<'a>, scope: &Rc<Scope<'a>>) -> Result<Value> {
        let value = self.evaluate_lazily(expression, scope)?;
        Ok(match self.resolve(value) {
            Value::Fault(fault) => Value::Fault(scope.locate(fault, expression)),
            value => value,
        })
    }

    pub(super) fn holds(&mut self, condition: &'a Expr<'a>, scope: &Rc<Scope<'a>>) -> Result<bool> {
        self.evaluate(condition, scope)?.is_true()
    }

    /// Works like `evaluate`, but leaves the texts within a list or mapping deferred. So `a.b` does not render `a.c`.
    pub(super) fn evaluate_lazily(&mut self, expression: &'a Expr<'a>, scope: &Rc<Scope<'a>>) -> Result<Value> {
        let value = self.nested(|run| match run.compute(expression, scope)? {
            deferred @ Value::Deferred(..) => Ok(run.resolve(deferred)),
            value => run.admit(value),
        });
        match value {
            Ok(Value::Fault(fault)) if !fault.is_located() => Ok(Value::Fault(scope.locate(fault, expression))),
            value => value.map_err(|fault| scope.locate(fault, expression)),
        }
    }

    fn compute(&mut self, expression: &'a Expr<'a>, scope: &Rc<Scope<'a>>) -> Result<Value> {
        match expression {
            Expr::Var(name) => Ok(self.look_up(name.id, scope)),
            Expr::Const(literal) => constant(literal, scope),
            Expr::GetAttr(access) => self.attribute(access, scope),
            Expr::GetItem(access) => self.subscript(access, scope),
            Expr::Slice(slice) => self.slice(slice, scope),
            Expr::UnaryOp(unary) => self.unary(unary, scope),
            Expr::BinOp(binary) => self.binary(binary, scope),
            Expr::Compare(chain) => self.comparisons(chain, scope),
            Expr::IfExpr(choice) => self.choose(choice, scope),
            Expr::Filter(filter) => self.filter(filter, None, scope),
            Expr::Test(test) => self.test(test, scope),
            Expr::Call(call) => self.call(call, None, scope),
            Expr::List(list) => self.evaluate_all(&list.items, scope).map(Value::list),
            Expr::Tuple(tuple) => self.evaluate_all(&tuple.items, scope).map(Value::tuple),
            Expr::Map(map) => self.mapping(map, scope),
        }
    }

    pub(super) fn look_up(&mut self, name: &str, scope: &Scope<'a>) -> Value {
        scope.get(name).unwrap_or_else(|| match scope.host {
            Some(host) => self.variable(host, name),
            None => {
                let message = "undefined variable. An imported file sees variables only after `with context`";
                Value::Fault(Fault::new(FaultKind::Undefined, message))
            }
        })
    }

    fn attribute(&mut self, access: &'a ast::GetAttr<'a>, scope: &Rc<Scope<'a>>) -> Result<Value> {
        Ok(match self.evaluate_lazily(&access.expr, scope)? {
            Value::Map(ref map) if let Some(value) = map.entries.get(access.name) => value.clone(),
            Value::Object(id) => self.field(id, access.name),
            other => operators::item(&other, &access.name.into()),
        })
    }

    fn subscript(&mut self, access: &'a ast::GetItem<'a>, scope: &Rc<Scope<'a>>) -> Result<Value> {
        let container = self.evaluate_lazily(&access.expr, scope)?;
        Ok(match (container, self.evaluate(&access.subscript_expr, scope)?) {
            (Value::Object(id), Value::Text(name)) => self.field(id, &name),
            (container, key) => operators::item(&container, &key),
        })
    }

    fn field(&self, object: usize, name: &str) -> Value {
        let value = match &self.objects[object] {
            Object::Namespace(fields) => fields.get(name).cloned(),
            Object::Loop(state) => state.attribute(name),
            Object::Macro(..) | Object::Blocks(..) => None,
        };
        value.unwrap_or_else(Value::undefined)
    }

    fn slice(&mut self, slice: &'a ast::Slice<'a>, scope: &Rc<Scope<'a>>) -> Result<Value> {
        let value = self.evaluate(&slice.expr, scope)?;
        if matches!(value, Value::Fault(_)) {
            return Ok(value);
        }

        let mut bound = |bound: &'a Option<Expr<'a>>| match bound {
            Some(bound) => match self.evaluate(bound, scope)? {
                Value::None => Ok(None),
                index => index.as_integer().map(Some),
            },
            None => Ok(None),
        };
        operators::slice(&value, [bound(&slice.start)?, bound(&slice.stop)?, bound(&slice.step)?])
    }

    fn unary(&mut self, unary: &'a ast::UnaryOp<'a>, scope: &Rc<Scope<'a>>) -> Result<Value> {
        let operand = self.evaluate(&unary.expr, scope)?;
        match unary.op {
            UnaryOpKind::Not => Ok(Value::Bool(!operand.is_true()?)),
            UnaryOpKind::Neg => operators::negate(&operand),
        }
    }

    fn binary(&mut self, binary: &'a ast::BinOp<'a>, scope: &Rc<Scope<'a>>) -> Result<Value> {
        let left = self.evaluate(&binary.left, scope)?;
        match binary.op {
            BinOpKind::ScAnd if !left.is_true()? => Ok(left),
            BinOpKind::ScOr if left.is_true()? => Ok(left),
            BinOpKind::ScAnd | BinOpKind::ScOr => self.evaluate(&binary.right, scope),
            operator => operators::binary(operator, &left, &self.evaluate(&binary.right, scope)?),
        }
    }

    fn comparisons(&mut self, chain: &'a ast::Compare<'a>, scope: &Rc<Scope<'a>>) -> Result<Value> {
        let mut left = self.evaluate(&chain.expr, scope)?;
        for comparison in &chain.ops {
            let right = self.evaluate(&comparison.expr, scope)?;
            if !operators::compare(comparison.op, &left, &right)? {
                return Ok(false.into());
            }
            left = right;
        }
        Ok(true.into())
    }

    fn choose(&mut self, choice: &'a ast::IfExpr<'a>, scope: &Rc<Scope<'a>>) -> Result<Value> {
        match (self.holds(&choice.test_expr, scope)?, &choice.false_expr) {
            (true, _) => self.evaluate(&choice.true_expr, scope),
            (false, Some(otherwise)) => self.evaluate(otherwise, scope),
            (false, None) => Ok(Value::Fault(Fault::new(FaultKind::Blank, "this `if` needs an `else`"))),
        }
    }

    /// Passes what a block has printed through the block's filters.
    pub(super) fn filter_block(
        &mut self,
        filters: Option<&'a Expr<'a>>,
        printed: Value,
        scope: &Rc<Scope<'a>>,
    ) -> Result<Value> {
        let Some(expression @ Expr::Filter(filter)) = filters else {
            return Ok(printed);
        };
        let value = self.nested(|run| run.filter(filter, Some(printed), scope));
        value
            .and_then(|value| self.admit(value))
            .map_err(|fault| scope.locate(fault, expression))
    }

    /// Applies a filter. In a block, the chain of filters begins with what the block has `printed`.
    fn filter(&mut self, filter: &'a ast::Filter<'a>, printed: Option<Value>, scope: &Rc<Scope<'a>>) -> Result<Value> {
        let input = match (printed, &filter.expr) {
            (None, Some(input)) => self.evaluate(input, scope)?,
            (printed, before) => self.filter_block(before.as_ref(), printed.unwrap_or(Value::None), scope)?,
        };
        let arguments = self.arguments(&filter.args, scope)?;
        filters::apply(self, filter.name, input, arguments)
    }

    fn test(&mut self, test: &'a ast::Test<'a>, scope: &Rc<Scope<'a>>) -> Result<Value> {
        let input = self.evaluate(&test.expr, scope)?;
        let arguments = self.arguments(&test.args, scope)?;
        filters::keep_undefined(predicates::apply(self, test.name, &input, arguments).map(Value::Bool))
    }

    fn evaluate_all(&mut self, items: &'a [Expr<'a>], scope: &Rc<Scope<'a>>) -> Result<Vec<Value>> {
        items.iter().map(|item| self.evaluate(item, scope)).collect()
    }

    fn mapping(&mut self, map: &'a ast::Map<'a>, scope: &Rc<Scope<'a>>) -> Result<Value> {
        let mut entries = Entries::new();
        for (key, value) in map.keys.iter().zip(&map.values) {
            let key = self.evaluate(key, scope)?;
            key.check_defined()?;
            entries.insert(key, self.evaluate(value, scope)?);
        }
        Ok(Value::map(entries))
    }
}

fn constant(literal: &Spanned<ast::Const>, scope: &Scope<'_>) -> Result<Value> {
    let value = &literal.value;
    match value.kind() {
        ValueKind::String if let Some(text) = value.as_str() => match scope.template.source_of(literal.span()) {
            source if source.contains('\\') => scope.template.escaped_literal(literal.span()).map(Value::from),
            _ => Ok(text.into()),
        },
        ValueKind::Bool => Ok(value.is_true().into()),
        ValueKind::Number if value.is_integer() => value.as_i64().map(Value::Integer).ok_or_else(operators::too_large),
        ValueKind::Number => operators::finite(f64::try_from(value.clone()).unwrap_or(f64::NAN)),
        _ => Ok(Value::None),
    }
}
