//! Chooses the systemd units that an update of a component may affect. It starts from the component's own units, and
//! follows the dependencies along which systemd passes on a stop.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::steps::services::Unit;

/// The component's own units, from which the search starts, grouped by the reason for which they count as its own.
#[derive(Debug, Default)]
pub(super) struct SeedUnits {
    /// The units that the release names with `--service`.
    pub(super) named: Vec<String>,
    /// The units that the changing packages contain. They may be templates.
    pub(super) shipped: BTreeSet<String>,
    /// The units whose processes use the changing files.
    pub(super) users: BTreeSet<String>,
}

/// The rule by which a unit that ran before a change is judged after it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum NeighbourRule {
    /// The unit is a part of one of the release's services. It must run, and is also checked between updates.
    Part,
    /// The unit must run after the change.
    Dependent,
    /// The unit may exit, as a job or a service that starts on demand does, but it must not fail.
    Loose,
}

impl SeedUnits {
    pub(super) fn is_empty(&self) -> bool {
        self.named.is_empty() && self.shipped.is_empty() && self.users.is_empty()
    }

    /// Returns the names of the running daemons that would stop with these units, including themselves.
    pub(super) fn stopping_units(&self, units: &[Unit]) -> Vec<String> {
        let is_named = |unit: &&Unit| unit.is_active() && self.named.iter().any(|name| unit.has_name(name));
        let bound = self
            .affected_units(units)
            .into_iter()
            .filter(|(_, rule)| *rule != NeighbourRule::Loose);

        let named = units.iter().filter(is_named).map(|unit| unit.name.clone());
        named.chain(bound.map(|(name, _)| name)).collect()
    }

    /// Returns whether the changing packages contain a unit, or the template of which it is an instance.
    fn ships(&self, unit: &Unit) -> bool {
        let template = |name: &str| name.split_once('@').map(|(prefix, _)| format!("{prefix}@.service"));
        unit.names().any(|name| {
            self.shipped.contains(name)
                || template(name).is_some_and(|template_name| self.shipped.contains(&template_name))
        })
    }

    /// Returns the active units that belong to the component or depend on it, each with its rule. One-off jobs and the
    /// units that the release itself names are left out.
    pub(super) fn affected_units(&self, units: &[Unit]) -> Vec<(String, NeighbourRule)> {
        let named = || {
            units
                .iter()
                .filter(|unit| self.named.iter().any(|name| unit.has_name(name)))
        };
        let parts = reachable_units(units, named(), &["ConsistsOf"]);

        let is_daemon = |unit: &Unit| {
            ["WantedBy", "RequiredBy", "PartOf"]
                .iter()
                .any(|property| unit.property_values(property).count() > 0)
        };
        let component_units = units
            .iter()
            .filter(|unit| self.ships(unit) || (self.users.contains(&unit.name) && is_daemon(unit)));
        // These are the dependencies along which systemd passes on a stop.
        let relations = ["RequiredBy", "RequisiteOf", "BoundBy", "ConsistsOf", "PropagatesStopTo"];
        let bound = reachable_units(
            units,
            named().chain(component_units.filter(|unit| unit.is_active())),
            &relations,
        );

        // An occasional unit runs for one occasion, such as a timer or a login. A unit that is started on demand, as by
        // a socket, may exit when it is idle.
        let rule_for = |unit: &Unit| match (parts.contains(&*unit.name), bound.contains(&*unit.name)) {
            _ if !unit.is_active() || unit.is_occasional() || named().any(|named| named.name == unit.name) => None,
            (true, _) if !unit.is_on_demand() => Some(NeighbourRule::Part),
            (_, true) if !unit.is_on_demand() => Some(NeighbourRule::Dependent),
            (_, is_bound) => (is_bound || self.users.contains(&unit.name)).then_some(NeighbourRule::Loose),
        };
        units
            .iter()
            .filter_map(|unit| Some((unit.name.clone(), rule_for(unit)?)))
            .collect()
    }
}

/// Returns the names of the `roots` units, and of all units that can be reached from them through these properties.
fn reachable_units<'a>(
    units: &'a [Unit],
    roots: impl Iterator<Item = &'a Unit>,
    properties: &[&str],
) -> BTreeSet<&'a str> {
    let mut reached = BTreeSet::new();
    let mut pending = Vec::from_iter(roots);
    while let Some(unit) = pending.pop() {
        if reached.insert(&*unit.name) {
            let next = properties.iter().flat_map(|property| unit.property_values(property));
            pending.extend(next.filter_map(|name| units.iter().find(|other| other.name == name)));
        }
    }
    reached
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dependents_and_parts_are_concerned_and_others_are_not() {
        let units = [
            "Id=db.service;Names=db.service sql.service;ConsistsOf=db@main.service db@off.service",
            "Id=db@main.service;RequiredBy=shop.service backup.service",
            "Id=db@off.service;ActiveState=inactive",
            "Id=shop.service;BoundBy=proxy.socket",
            "Id=proxy.socket;RequiredBy=proxy.service",
            "Id=proxy.service;TriggeredBy=proxy.socket",
            "Id=backup.service;TriggeredBy=backup.timer",
            "Id=web.service;WantedBy=multi-user.target",
            "Id=import.service",
            "Id=unrelated.service;WantedBy=multi-user.target",
        ];

        let unit = |text: &str| Unit::parse(&format!("{text};ActiveState=active").replace(';', "\n")).unwrap();
        let concerned = |seeds: SeedUnits| {
            let found = seeds.affected_units(&units.map(unit));
            found
                .iter()
                .map(|(name, rule)| format!("{name} {rule:?}"))
                .collect::<Vec<_>>()
                .join(", ")
        };

        let rest = "shop.service Dependent, proxy.socket Dependent, proxy.service Loose";
        let named = SeedUnits { named: vec!["sql".into()], ..SeedUnits::default() };
        assert_eq!(concerned(named), format!("db@main.service Part, {rest}"));

        let shipped = SeedUnits {
            shipped: ["db@.service".into()].into(),
            ..SeedUnits::default()
        };
        assert_eq!(concerned(shipped), format!("db@main.service Dependent, {rest}"));

        let users = SeedUnits {
            users: ["web.service".into(), "import.service".into()].into(),
            ..SeedUnits::default()
        };
        assert_eq!(concerned(users), "web.service Dependent, import.service Loose");
    }
}
