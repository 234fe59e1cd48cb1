//! Evaluates calls of macros, methods and functions.

use std::rc::Rc;

use minijinja::machinery::ast::{self, CallArg, Expr};

use super::Run;
use super::mutation::MUTATING_METHODS;
use super::output::Output;
use super::scope::{Object, Scope};
use crate::jinja::arguments::Arguments;
use crate::jinja::fault::{Fault, FaultKind, Result, fail};
use crate::jinja::value::{Entries, Extent, Value, check_size};
use crate::jinja::{filters, methods, python};

impl<'a> Run<'a> {
    pub(super) fn arguments(&mut self, written: &'a [CallArg<'a>], scope: &Rc<Scope<'a>>) -> Result<Arguments> {
        let mut arguments = Arguments::default();
        for argument in written {
            match argument {
                CallArg::Pos(value) => arguments.positional.push(self.evaluate(value, scope)?),
                CallArg::Kwarg(name, value) => arguments.named.push(((*name).to_owned(), self.evaluate(value, scope)?)),
                CallArg::PosSplat(list) => arguments
                    .positional
                    .extend_from_slice(&self.evaluate(list, scope)?.items()?),
                CallArg::KwargSplat(map) => {
                    for (name, value) in self.evaluate(map, scope)?.as_entries()? {
                        arguments.named.push((name.as_text()?.to_owned(), value.clone()));
                    }
                }
            }
        }

        // Many arguments can be the same large value, which a filter would copy each time.
        Extent::default().with(arguments.values()).check()?;
        Ok(arguments)
    }

    /// Evaluates a call. `caller` is the body of a `call` block.
    pub(super) fn call(
        &mut self,
        call: &'a ast::Call<'a>,
        caller: Option<Value>,
        scope: &Rc<Scope<'a>>,
    ) -> Result<Value> {
        let mut arguments = self.arguments(&call.args, scope)?;
        arguments
            .named
            .extend(caller.map(|caller| ("caller".to_owned(), caller)));

        match &call.expr {
            Expr::GetAttr(method) => self.call_method(method, arguments, scope),
            Expr::Var(name) if scope.get(name.id).is_none() => {
                filters::keep_undefined(self.call_function(name.id, arguments, scope))
            }
            callee => {
                let callee = self.evaluate(callee, scope)?;
                self.call_object(&callee, arguments)
            }
        }
    }

    fn call_method(
        &mut self,
        method: &'a ast::GetAttr<'a>,
        arguments: Arguments,
        scope: &Rc<Scope<'a>>,
    ) -> Result<Value> {
        if MUTATING_METHODS.contains(&method.name) {
            return self.mutate(method, arguments, scope);
        }

        let receiver = self.evaluate_lazily(&method.expr, scope)?;
        match &receiver {
            Value::Object(id) => self.call_loop_method(*id, method.name, arguments),
            Value::Map(module) if let Some(callee @ Value::Object(_)) = module.entries.get(method.name) => {
                self.call_object(callee, arguments)
            }
            _ if let Some(fault) = arguments.first_fault(&receiver) => Ok(fault.clone()),
            Value::Map(_) => methods::of_mapping(&receiver, method.name, arguments),
            _ => filters::keep_undefined(methods::call(&self.resolve(receiver), method.name, arguments)),
        }
    }

    fn call_loop_method(&mut self, id: usize, name: &str, arguments: Arguments) -> Result<Value> {
        let values = arguments.positional;
        match (&mut self.objects[id], name) {
            (Object::Loop(state), "cycle") if !values.is_empty() => Ok(values[state.index % values.len()].clone()),
            (Object::Loop(state), "changed") => {
                let seen = Value::list(values).check_defined()?.clone();
                Ok((state.last_seen.replace(seen.clone()) != Some(seen)).into())
            }
            _ => Err(Fault::unsupported(format_args!("the method `{name}`"))),
        }
    }

    fn call_object(&mut self, callee: &Value, arguments: Arguments) -> Result<Value> {
        let Value::Object(id) = callee else {
            return Err(callee.mismatch("a macro"));
        };
        let mut output = Output::default();
        match &self.objects[*id] {
            Object::Macro(definition, scope) => return self.call_macro(definition, &scope.child(), arguments),
            Object::Loop(state) if state.statement.recursive => {
                let (statement, depth, scope) = (state.statement, state.depth + 1, Rc::clone(&state.scope));
                let [items] = arguments.bind(["iterable"])?;
                self.run_loop(statement, items.required()?, depth, &scope, &mut output)?;
            }
            Object::Blocks(versions, scope) => {
                self.run_first_version(&versions.clone(), &Rc::clone(scope), &mut output)?;
            }
            Object::Loop(_) | Object::Namespace(_) => return Err(callee.mismatch("a macro")),
        }
        Ok(output.finish())
    }

    fn call_macro(
        &mut self,
        definition: &'a ast::Macro<'a>,
        scope: &Rc<Scope<'a>>,
        arguments: Arguments,
    ) -> Result<Value> {
        let mut positional = arguments.positional.into_iter();
        let mut named: Entries = arguments
            .named
            .into_iter()
            .map(|(name, value)| (name.into(), value))
            .collect();
        let first_default = definition.args.len() - definition.defaults.len();

        for (index, parameter) in definition.args.iter().enumerate() {
            let name = scope.template.source_of(parameter.span());
            let value = match (
                positional.next().or_else(|| named.shift_remove(name)),
                index.checked_sub(first_default),
            ) {
                (Some(value), _) => value,
                (None, Some(default)) => self.evaluate(&definition.defaults[default], scope)?,
                (None, None) => Value::Fault(Fault::new(FaultKind::Undefined, "the macro did not get this argument")),
            };
            scope.set(name, value);
        }

        if definition.name != "caller" {
            scope.set("caller", named.shift_remove("caller").unwrap_or_else(Value::undefined));
        }
        let rest: Vec<Value> = positional.collect();
        for (name, is_used) in [("varargs", !rest.is_empty()), ("kwargs", !named.is_empty())] {
            if is_used && !scope.template.mentions(name) {
                fail!(
                    "the macro `{}` has no parameter for one of these arguments",
                    definition.name
                );
            }
        }
        scope.set("varargs", Value::tuple(rest));
        scope.set("kwargs", Value::map(named));
        self.capture(&definition.body, scope)
    }

    fn call_function(&mut self, name: &str, arguments: Arguments, scope: &Rc<Scope<'a>>) -> Result<Value> {
        match name {
            "range" => range(&arguments),
            "dict" => methods::entries_of(arguments).map(Value::map),
            "namespace" => self.add_object(Object::Namespace(methods::entries_of(arguments)?)),
            "undef" => {
                let [hint] = arguments.bind(["hint"])?;
                Err(Fault::new(
                    FaultKind::Undefined,
                    self.quotable(hint.text_or("undefined value")?),
                ))
            }
            "lookup" => self.look_up_variable(arguments, scope),
            _ => Err(Fault::unsupported(format_args!("the function `{name}`"))),
        }
    }

    /// Evaluates `lookup('vars', NAME)`. The other lookups would read the machine that renders.
    fn look_up_variable(&mut self, arguments: Arguments, scope: &Rc<Scope<'a>>) -> Result<Value> {
        let plugin = arguments.positional.first().map(python::str).transpose()?;
        let (Some("vars" | "ansible.builtin.vars"), Some(host)) = (plugin.as_deref(), scope.host) else {
            return Err(Fault::unsupported("a lookup other than `vars`"));
        };

        let [_, name, default] = arguments.bind(["plugin", "name", "default"])?;
        let value = self.variable(host, name.text()?);
        Ok(match (value.is_undefined(), default.value) {
            (true, Some(default)) => default,
            _ => value,
        })
    }
}

fn range(arguments: &Arguments) -> Result<Value> {
    let numbers: Vec<i64> = arguments.values().map(Value::as_integer).collect::<Result<_>>()?;
    let (start, stop, step) = match numbers[..] {
        [stop] => (0, stop, 1),
        [start, stop] => (start, stop, 1),
        [start, stop, step] if step != 0 => (start, stop, step),
        _ => fail!("`range` takes a stop, or a start, a stop and a step that is not 0"),
    };

    let count = start.abs_diff(stop) / step.unsigned_abs();
    let is_before_stop = |number: &i64| if step > 0 { *number < stop } else { *number > stop };
    if is_before_stop(&start) {
        check_size(
            usize::try_from(count)
                .unwrap_or(usize::MAX)
                .saturating_mul(size_of::<Value>()),
        )?;
    }
    let numbers = std::iter::successors(Some(start), |number| number.checked_add(step));
    Ok(numbers.take_while(is_before_stop).map(Value::Integer).collect())
}
