//! Writes the pieces of Markdown that all references share.

/// Returns a link to the section with this heading, as GitHub and mdBook name it.
pub(crate) fn section_link(text: &str, heading: &str) -> String {
    let words = heading.to_lowercase().replace(' ', "-");
    let anchor = words.replace(|c: char| !c.is_alphanumeric() && c != '-' && c != '_', "");
    format!("[{text}](#{anchor})")
}

/// Returns an item of a list, with its further lines indented below it.
pub(crate) fn item(text: &str) -> String {
    let mut lines = text.trim_end().lines();
    let mut item = format!("- {}\n", lines.next().unwrap_or_default());
    for line in lines {
        item += format!("  {line}").trim_end();
        item.push('\n');
    }
    item
}

/// Returns `NAME (FACTS): DESCRIPTION`, without the parts that are empty.
pub(crate) fn entry(name: &str, facts: &[String], description: &str) -> String {
    let mut entry = name.to_owned();
    if !facts.is_empty() {
        entry += &format!(" ({})", facts.join("; "));
    }
    if !description.is_empty() {
        entry += &format!(": {description}");
    }
    entry
}

/// Returns the paragraphs that are not empty, each followed by a blank line.
pub(crate) fn paragraphs(texts: &[&str]) -> String {
    let texts = texts.iter().map(|text| text.trim_end()).filter(|text| !text.is_empty());
    texts.flat_map(|text| [text, "\n\n"]).collect()
}

/// Keeps a text's code spans, and escapes what Markdown would otherwise take for HTML, emphasis or a link.
pub(crate) fn escape(text: &str) -> String {
    let mut escaped = String::new();
    let mut is_code = false;
    for character in text.chars() {
        is_code ^= character == '`';
        if !is_code && matches!(character, '<' | '*' | '[' | '\\' | '$' | '~') {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_outside_of_code_stays_text() {
        assert_eq!(escape("`<a>*` or <b>* [c](d)"), r"`<a>*` or \<b>\* \[c](d)");
    }

    #[test]
    fn a_link_names_the_anchor_of_its_heading() {
        let link = section_link("it", "`GET /api/long-messages/{job_id}`");
        assert_eq!(link, "[it](#get-apilong-messagesjob_id)");
    }
}
