//! Finds the probability of loss of each edge of a graph, in one of its attributes.

use netem::spec::Probability;

use super::Graph;
use super::attributes::Attribute;
use crate::network::{Diagnostic, NameOrNumber, has_word};

impl Graph {
    /// Takes out the losses in the attribute that the plan chooses, or else in the one whose name says that it holds
    /// losses. The result has an entry for each edge.
    pub(crate) fn take_losses(
        &mut self,
        choice: Option<&NameOrNumber>,
    ) -> Result<Vec<Option<Probability>>, Diagnostic> {
        let attribute = match choice {
            Some(name) => self.edge_attributes.take_chosen(name, "loss").map(Some),
            None => self.edge_attributes.take_only(holds_losses, "loss"),
        };
        let Some(attribute) = attribute.map_err(|message| (None, message))? else {
            return Ok(vec![None; self.edges.len()]);
        };

        let name = &attribute.name;
        let is_percent = ["%", "percent", "pct"]
            .iter()
            .any(|mark| name.to_lowercase().contains(mark));
        let notation = attribute.notation();
        let parse_loss = |value: &str| {
            let divisor = if is_percent || value.ends_with('%') { 100.0 } else { 1.0 };
            let number = notation.read(value.trim_end_matches(['%', ' '])).ok()?;
            Probability::new(number / divisor).ok()
        };

        let losses = self.edges.iter().enumerate().map(|(index, edge)| {
            let Some(value) = attribute.measurement(index) else {
                return Ok(None);
            };
            parse_loss(value).map(Some).ok_or_else(|| {
                let remedy = "write 0 to 1, or a percentage such as 2%, or set loss = false beside the file's name";
                (
                    Some(edge.line),
                    format!("{name}: {value:?} is not a probability: {remedy}"),
                )
            })
        });
        losses.collect()
    }
}

/// Returns true if the name of an attribute has the word `loss`. igraph removes the underscores from names, so the word
/// may be joined to others.
fn holds_losses(attribute: &Attribute) -> bool {
    let name = attribute.name.to_lowercase();
    has_word(&attribute.name, &["loss"])
        || name.starts_with("loss")
        || name.ends_with("loss")
        || name.contains("packetloss")
}
