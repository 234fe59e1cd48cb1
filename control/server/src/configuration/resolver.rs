//! Joins the declarations of a folder for each host, and renders the host's templates.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result, anyhow, bail, ensure};
use hearsay_base::text::decode;
use hearsay_control::model::configuration::{
    CONTENT_BYTES_MAX, Content, Delivery, Manifest, THINGS_MAX, WantedFile, WantedPackage,
};
use hearsay_control::model::digest::Digest;
use hearsay_control::model::host::Host;
use hearsay_control::model::secret::{self, Secret};
use sha2::{Digest as _, Sha256};

use super::Folder;
use super::declaration::{Declaration, DeclaredFile, Origin};
use crate::jinja::{Renderer, TemplateHost, Variable, Variables};

/// The most bytes of different contents that all hosts of a folder get together. The server holds them in memory.
const RENDERED_BYTES_MAX: usize = 512 << 20;

/// What the server knows that a folder may use.
pub(crate) struct Inventory {
    pub(crate) hosts: Vec<Host>,
    /// The imported variables, by host.
    pub(crate) variables: BTreeMap<String, Variables>,
    pub(crate) secrets: BTreeMap<String, Secret>,
}

/// A folder whose declarations are read, and have chosen their hosts.
pub(crate) struct Resolver<'a> {
    folder: &'a Folder,
    inventory: &'a Inventory,
    declarations: Vec<Declaration>,
    /// The positions of each host's declarations. A host without any has no entry.
    chosen: BTreeMap<String, Vec<usize>>,
    renderer: Renderer,
    contents: Contents,
}

/// The contents that hosts have got so far. Equal ones are held once.
#[derive(Default)]
struct Contents {
    by_digest: BTreeMap<Digest, Content>,
    /// The digests of the folder's own files, by path.
    sources: BTreeMap<String, Digest>,
    bytes: usize,
}

/// The claims on one kind of thing, each with the name of the first declaration that has made it.
type Claims<'a, T> = BTreeMap<&'a String, (T, &'a str)>;

impl<'a> Resolver<'a> {
    pub(crate) fn new(folder: &'a Folder, inventory: &'a Inventory) -> Result<Self> {
        let declarations = read_declarations(folder)?;
        let seen = inventory.hosts.iter().filter(|host| folder.sees(host));

        let mut chosen = BTreeMap::<String, Vec<usize>>::new();
        for (position, Declaration { name, on, .. }) in declarations.iter().enumerate() {
            for host in folder
                .choose(on, &inventory.hosts)
                .with_context(|| format!("{name}: `on`"))?
            {
                chosen.entry(host).or_default().push(position);
            }
        }

        let template_host = |host: &Host| {
            let own = chosen
                .get(&host.name)
                .into_iter()
                .flatten()
                .map(|&position| &declarations[position]);
            let imported = inventory.variables.get(&host.name).cloned().unwrap_or_default();
            let variables = add_variables(imported, own).with_context(|| host.name.clone())?;
            Ok(TemplateHost { host: host.clone(), variables })
        };
        let hosts = seen.map(template_host).collect::<Result<_>>()?;
        let texts = folder
            .files
            .iter()
            .filter_map(|(path, content)| Some((path.clone(), decode(&content.0).ok()?)));
        let renderer = Renderer::new(hosts, texts.collect());

        let contents = Contents::default();
        Ok(Self {
            folder,
            inventory,
            declarations,
            chosen,
            renderer,
            contents,
        })
    }

    /// Returns whether a declaration has chosen a host.
    pub(crate) fn has_chosen(&self, host: &str) -> bool {
        self.chosen.contains_key(host)
    }

    /// Returns what a host gets, which is nothing unless it is chosen. `fingerprint` hides the text that it is given.
    pub(crate) fn delivery(&mut self, host: &Host, fingerprint: impl Fn(&str) -> String) -> Result<Delivery> {
        let mut delivery = self.render(host).with_context(|| host.name.clone())?;
        delivery.fingerprint = fingerprint(&serde_json::to_string(&delivery.manifest)?);
        Ok(delivery)
    }

    fn render(&mut self, host: &Host) -> Result<Delivery> {
        let mut delivery = Delivery::default();
        let (mut packages, mut files) = (Claims::new(), Claims::new());
        let (mut running, mut enabled) = (Claims::new(), Claims::new());

        for &position in self.chosen.get(&host.name).into_iter().flatten() {
            let declaration = &self.declarations[position];
            let by = declaration.name.as_str();
            delivery.manifest.health.extend(declaration.health.iter().cloned());

            for (name, wanted) in &declaration.packages {
                claim_package(&mut packages, name, wanted, by)?;
            }
            for (name, unit) in &declaration.units {
                for (claims, wanted) in [(&mut running, unit.running), (&mut enabled, unit.enabled)] {
                    wanted.map_or(Ok(()), |wanted| claim(claims, "unit", name, wanted, by))?;
                }
            }
            for (path, file) in &declaration.files {
                let secrets = secret_values(file, &self.inventory.secrets, host);
                let secrets = secrets.with_context(|| format!("{by}: file {path}"))?;
                let content = match &file.origin {
                    Origin::Absent => None,
                    Origin::Text(text) => Some(self.contents.add(text.as_bytes())?),
                    Origin::Source(source) => Some(self.contents.add_source(source, &self.folder.files[source])?),
                    Origin::Template(template) => {
                        let text = self.renderer.render(template, &host.name, &secrets)?;
                        Some(self.contents.add(text.as_bytes())?)
                    }
                };

                if let Origin::Source(origin) | Origin::Template(origin) = &file.origin {
                    delivery.origins.insert(path.clone(), origin.clone());
                }
                delivery.secrets.extend(secrets.into_values());
                claim(
                    &mut files,
                    "file",
                    path,
                    WantedFile { content, ..file.wanted.clone() },
                    by,
                )?;
            }
        }

        let manifest = &mut delivery.manifest;
        manifest.packages = packages
            .into_iter()
            .map(|(name, (wanted, _))| (name.clone(), wanted))
            .collect();
        manifest.files = files
            .into_iter()
            .map(|(path, (wanted, _))| (path.clone(), wanted))
            .collect();
        for (name, (wanted, _)) in running {
            manifest.units.entry(name.clone()).or_default().running = Some(wanted);
        }
        for (name, (wanted, _)) in enabled {
            manifest.units.entry(name.clone()).or_default().enabled = Some(wanted);
        }

        let digests = manifest.files.values().filter_map(|file| file.content.as_ref());
        let contents = digests.map(|digest| (digest.clone(), self.contents.by_digest[digest].clone()));
        delivery.contents = contents.collect();
        check_delivery(&delivery)?;
        Ok(delivery)
    }
}

impl Contents {
    fn add(&mut self, bytes: &[u8]) -> Result<Digest> {
        let digest = Digest::from(<[u8; 32]>::from(Sha256::digest(bytes)));
        if let Entry::Vacant(entry) = self.by_digest.entry(digest.clone()) {
            self.bytes += bytes.len();
            entry.insert(Content(bytes.into()));
        }

        ensure!(
            self.bytes <= RENDERED_BYTES_MAX,
            "the files of all hosts have more than {RENDERED_BYTES_MAX} bytes together: take fewer hosts with --on"
        );
        Ok(digest)
    }

    fn add_source(&mut self, path: &str, content: &Content) -> Result<Digest> {
        if !self.sources.contains_key(path) {
            let digest = self.add(&content.0)?;
            self.sources.insert(path.to_owned(), digest);
        }
        Ok(self.sources[path].clone())
    }
}

/// Reads the TOML files at the top of a folder, in the order of their names.
fn read_declarations(folder: &Folder) -> Result<Vec<Declaration>> {
    let is_declaration = |path: &str| !path.contains('/') && path.to_ascii_lowercase().ends_with(".toml");
    let files = Vec::from_iter(folder.files.iter().filter(|(path, _)| is_declaration(path)));
    // A wrong folder must not pass as one that manages nothing.
    ensure!(
        !files.is_empty(),
        "the folder has no file *.toml at its top: name the folder that has them"
    );

    let mut declarations = Vec::new();
    for (name, content) in files {
        let text = decode(&content.0).map_err(|error| anyhow!("{name}:{}: {}", error.line, error.reason))?;
        declarations.extend(Declaration::parse(name, &text, |path| folder.files.contains_key(path))?);
    }

    for file in declarations.iter().flat_map(|declaration| declaration.files.values()) {
        if let Origin::Template(path) = &file.origin {
            decode(&folder.files[path].0).map_err(|error| anyhow!("{path}:{}: {}", error.line, error.reason))?;
        }
    }
    Ok(declarations)
}

/// Adds the variables of a host's declarations to its imported ones. The declaration with the narrowest `on` wins.
fn add_variables<'a>(
    mut variables: Variables,
    declarations: impl Iterator<Item = &'a Declaration>,
) -> Result<Variables> {
    let mut declarations = Vec::from_iter(declarations);
    declarations.sort_by_key(|declaration| std::cmp::Reverse(declaration.on.narrowness()));

    let mut winners = BTreeMap::<&String, (&Variable, &Declaration)>::new();
    for declaration in declarations {
        for (name, value) in &declaration.variables {
            let (known, winner) = *winners.entry(name).or_insert((value, declaration));
            if known != value && winner.on.narrowness() == declaration.on.narrowness() {
                bail!(
                    "{} and {} give the variable {name} different values: remove one, or set it in a file whose `on` \
                     names this host",
                    winner.name,
                    declaration.name
                );
            }
        }
    }

    for (name, (value, _)) in winners {
        variables.insert(name.clone(), value.clone());
    }
    Ok(variables)
}

/// Returns the values of a file's secrets, by name.
fn secret_values(file: &DeclaredFile, all: &BTreeMap<String, Secret>, host: &Host) -> Result<BTreeMap<String, String>> {
    let with_value = |name: &String| Ok((name.clone(), secret::value_for(all, name, &host.cluster)?.to_owned()));
    file.secrets.iter().map(with_value).collect()
}

/// Adds the claim of the declaration `by`, and fails if an earlier one wants another state.
fn claim<'a, T: PartialEq>(
    claims: &mut Claims<'a, T>,
    kind: &str,
    name: &'a String,
    wanted: T,
    by: &'a str,
) -> Result<()> {
    match claims.get(name) {
        None => drop(claims.insert(name, (wanted, by))),
        Some((known, _)) if *known == wanted => {}
        Some((_, first)) => bail!("{first} and {by} declare the {kind} {name} differently: change one, or its `on`"),
    }
    Ok(())
}

/// Like [`claim`], but a claim on one version agrees with a claim on any version.
fn claim_package<'a>(
    claims: &mut Claims<'a, WantedPackage>,
    name: &'a String,
    wanted: &WantedPackage,
    by: &'a str,
) -> Result<()> {
    match (claims.get(name), wanted) {
        (Some((WantedPackage::Version(_), _)), WantedPackage::Present) => return Ok(()),
        (Some((WantedPackage::Present, _)), WantedPackage::Version(_)) => drop(claims.remove(name)),
        _ => {}
    }
    claim(claims, "package", name, wanted.clone(), by)
}

fn check_delivery(Delivery { manifest, contents, .. }: &Delivery) -> Result<()> {
    let count = manifest.thing_count();
    ensure!(
        count <= THINGS_MAX,
        "it has {count} things, and may have {THINGS_MAX}: split the folder"
    );

    let bytes: usize = contents.values().map(|content| content.0.len()).sum();
    ensure!(
        bytes <= CONTENT_BYTES_MAX,
        "its files have {bytes} bytes, and may have {CONTENT_BYTES_MAX}: split the folder"
    );
    check_nesting(manifest)
}

fn check_nesting(manifest: &Manifest) -> Result<()> {
    let paths = BTreeSet::from_iter(manifest.files.keys().map(Path::new));
    for path in &paths {
        if let Some(outer) = path.ancestors().skip(1).find(|outer| paths.contains(outer)) {
            bail!(
                "{} is declared as a file, and {} lies in it: remove one",
                outer.display(),
                path.display()
            );
        }
    }
    Ok(())
}
