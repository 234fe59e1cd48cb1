//! Runs the statements that refer to other files: `include`, `import`, and `extends` with its blocks.

use std::rc::Rc;

use minijinja::machinery::Span;
use minijinja::machinery::ast::{self, Expr, Spanned, Stmt};

use super::Run;
use super::output::Output;
use super::scope::{Block, Object, Scope};
use crate::jinja::fault::{Fault, Result};
use crate::jinja::operators;
use crate::jinja::template::Template;
use crate::jinja::value::Value;

/// The name under which a scope keeps the blocks of the files that extend its own. No template can spell it.
const OVERRIDES: &str = "overriding blocks";

impl<'a> Run<'a> {
    /// Runs the template of a scope. If it extends another one, it only sets names, and the other one prints.
    pub(super) fn run_template(&mut self, scope: &Rc<Scope<'a>>, output: &mut Output) -> Result<()> {
        let statements = scope.template.statements();
        let extends = statements
            .iter()
            .enumerate()
            .find_map(|(index, statement)| match statement {
                Stmt::Extends(extends) => Some((index, &extends.name)),
                _ => None,
            });
        let Some((index, name)) = extends else {
            return self.run_all(statements, scope, output);
        };

        self.run_all(&statements[..index], scope, output)?;
        for statement in statements[index + 1..]
            .iter()
            .filter(|statement| !matches!(statement, Stmt::Block(_)))
        {
            self.run_statement(statement, scope, &mut Output::default())?;
        }

        let mut blocks = self.overrides(scope);
        collect_blocks(statements, scope.template, &mut blocks);
        let parent = scope.child_in(self.required_file(name, scope)?);
        parent.set(OVERRIDES, self.add_object(Object::Blocks(blocks, Rc::clone(scope)))?);
        self.nested(|run| run.run_template(&parent, output))
    }

    fn overrides(&self, scope: &Scope<'a>) -> Vec<Block<'a>> {
        match scope.get(OVERRIDES) {
            Some(Value::Object(id)) if let Object::Blocks(blocks, _) = &self.objects[id] => blocks.clone(),
            _ => Vec::new(),
        }
    }

    pub(super) fn run_block(
        &mut self,
        block: &'a ast::Block<'a>,
        scope: &Rc<Scope<'a>>,
        output: &mut Output,
    ) -> Result<()> {
        let mut versions = self.overrides(scope);
        versions.retain(|(other, _)| other.name == block.name);
        versions.push((block, scope.template));
        self.run_first_version(&versions, scope, output)
    }

    pub(super) fn run_first_version(
        &mut self,
        versions: &[Block<'a>],
        scope: &Rc<Scope<'a>>,
        output: &mut Output,
    ) -> Result<()> {
        let ((block, template), rest) = versions
            .split_first()
            .ok_or_else(|| Fault::invalid("no parent has this block"))?;
        let inner = scope.child_in(template);
        inner.set(
            "super",
            self.add_object(Object::Blocks(rest.to_vec(), Rc::clone(scope)))?,
        );
        self.run_all(&block.body, &inner, output)
    }

    pub(super) fn include(
        &mut self,
        include: &'a Spanned<ast::Include<'a>>,
        scope: &Rc<Scope<'a>>,
        output: &mut Output,
    ) -> Result<()> {
        if include.ignore_missing && self.file(&include.name, scope)?.is_none() {
            return Ok(());
        }

        let template = self.required_file(&include.name, scope)?;
        let inner = match context_marker(include.span(), scope) {
            Some("without") => Scope::isolated(template),
            _ => scope.child_in(template),
        };
        inner.set(OVERRIDES, Value::None);
        self.run_template(&inner, output)
    }

    /// Runs a file without printing, and returns the names that it has set.
    pub(super) fn import(&mut self, name: &'a Expr<'a>, statement: Span, scope: &Rc<Scope<'a>>) -> Result<Value> {
        let template = self.required_file(name, scope)?;
        let inner = match context_marker(statement, scope) {
            Some("with") => scope.child_in(template),
            _ => Scope::isolated(template),
        };
        self.run_template(&inner, &mut Output::default())?;

        let names = inner.names.borrow();
        let public = names.iter().filter(|(name, _)| !name.starts_with('_'));
        Ok(Value::map(
            public.map(|(name, value)| ((*name).into(), value.clone())).collect(),
        ))
    }

    pub(super) fn import_names(
        &mut self,
        import: &'a Spanned<ast::FromImport<'a>>,
        scope: &Rc<Scope<'a>>,
    ) -> Result<()> {
        let module = self.import(&import.expr, import.span(), scope)?;
        for (name, alias) in &import.names {
            let value = operators::item(&module, &scope.template.source_of(name.span()).into());
            self.assign(alias.as_ref().unwrap_or(name), value, scope)?;
        }
        Ok(())
    }

    fn required_file(&mut self, name: &'a Expr<'a>, scope: &Rc<Scope<'a>>) -> Result<&'a Template> {
        let missing = || scope.locate(Fault::invalid("the folder has no such text file"), name);
        self.file(name, scope)?.ok_or_else(missing)
    }

    /// Returns the first file that exists, of a name or a list of names.
    fn file(&mut self, name: &'a Expr<'a>, scope: &Rc<Scope<'a>>) -> Result<Option<&'a Template>> {
        let names = match self.evaluate(name, scope)? {
            Value::List(list) => list.items.clone(),
            single => vec![single],
        };
        for candidate in &names {
            let path = candidate.as_text().map_err(|fault| scope.locate(fault, name))?;
            if let Some(found) = self.find_file(path) {
                return found.map(Some);
            }
        }
        Ok(None)
    }

    /// Looks for a file where Ansible does, with the configuration's folder in the place of the playbook's.
    fn find_file(&self, path: &str) -> Option<Result<&'a Template>> {
        let parts: Vec<&str> = path.split('/').filter(|part| !matches!(*part, "" | ".")).collect();
        let path = parts.join("/");
        let folders = ["templates/", "", &format!("{}templates/", self.folder), self.folder];
        folders
            .iter()
            .find_map(|folder| self.renderer.parsed_file(&format!("{folder}{path}"), self.header))
    }
}

/// Returns the word before a final `context` in a statement. The syntax tree does not have it.
fn context_marker<'a>(statement: Span, scope: &Scope<'a>) -> Option<&'a str> {
    let before = scope.template.source_of(statement).strip_suffix("context")?;
    before
        .trim_end()
        .rsplit(|character: char| !character.is_alphabetic())
        .next()
}

fn collect_blocks<'a>(statements: &'a [Stmt<'a>], template: &'a Template, blocks: &mut Vec<Block<'a>>) {
    for statement in statements {
        let bodies: [&[Stmt<'_>]; 2] = match statement {
            Stmt::Block(block) => {
                blocks.push((block, template));
                [&block.body, &[]]
            }
            Stmt::IfCond(branch) => [&branch.true_body, &branch.false_body],
            Stmt::ForLoop(each) => [&each.body, &each.else_body],
            Stmt::WithBlock(with) => [&with.body, &[]],
            Stmt::FilterBlock(block) => [&block.body, &[]],
            _ => continue,
        };
        for body in bodies {
            collect_blocks(body, template, blocks);
        }
    }
}
