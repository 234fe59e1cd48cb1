//! The files of the web UI, and of the page for a provider's operator. They are embedded in the program, and need no
//! build step.

use axum::Router;
use hearsay_web::{PageFile, page_routes};

/// The files to serve with [`page_routes`].
pub(crate) const FILES: &[PageFile] = &[
    ("/", "text/html", include_str!("index.html")),
    ("/home.css", "text/css", include_str!("home.css")),
    ("/energy.css", "text/css", include_str!("energy.css")),
    ("/safety.css", "text/css", include_str!("safety.css")),
    // The content security policy allows images only as data URLs, so the icons are embedded in the manifest.
    (
        "/manifest.json",
        "application/manifest+json",
        include_str!("manifest.json"),
    ),
    ("/logbook.js", "text/javascript", include_str!("logbook.js")),
    ("/alarms.js", "text/javascript", include_str!("alarms.js")),
    ("/api.js", "text/javascript", include_str!("api.js")),
    ("/app.js", "text/javascript", include_str!("app.js")),
    ("/appliances.js", "text/javascript", include_str!("appliances.js")),
    ("/attention.js", "text/javascript", include_str!("attention.js")),
    ("/card.js", "text/javascript", include_str!("card.js")),
    ("/channels.js", "text/javascript", include_str!("channels.js")),
    ("/chart.js", "text/javascript", include_str!("chart.js")),
    ("/clauses.js", "text/javascript", include_str!("clauses.js")),
    ("/collection.js", "text/javascript", include_str!("collection.js")),
    ("/colour.js", "text/javascript", include_str!("colour.js")),
    ("/commands.js", "text/javascript", include_str!("commands.js")),
    ("/consumption.js", "text/javascript", include_str!("consumption.js")),
    ("/corrections.js", "text/javascript", include_str!("corrections.js")),
    ("/dependents.js", "text/javascript", include_str!("dependents.js")),
    ("/device.js", "text/javascript", include_str!("device.js")),
    ("/devices.js", "text/javascript", include_str!("devices.js")),
    ("/drafts.js", "text/javascript", include_str!("drafts.js")),
    ("/endings.js", "text/javascript", include_str!("endings.js")),
    ("/energy.js", "text/javascript", include_str!("energy.js")),
    ("/energy-form.js", "text/javascript", include_str!("energy-form.js")),
    ("/energy-notes.js", "text/javascript", include_str!("energy-notes.js")),
    ("/entrances.js", "text/javascript", include_str!("entrances.js")),
    ("/favourite.js", "text/javascript", include_str!("favourite.js")),
    ("/forms.js", "text/javascript", include_str!("forms.js")),
    ("/guard-form.js", "text/javascript", include_str!("guard-form.js")),
    ("/guards.js", "text/javascript", include_str!("guards.js")),
    ("/heartbeat.js", "text/javascript", include_str!("heartbeat.js")),
    ("/history.js", "text/javascript", include_str!("history.js")),
    ("/house.js", "text/javascript", include_str!("house.js")),
    ("/icons.js", "text/javascript", include_str!("icons.js")),
    ("/install.js", "text/javascript", include_str!("install.js")),
    ("/keys.js", "text/javascript", include_str!("keys.js")),
    ("/naming.js", "text/javascript", include_str!("naming.js")),
    ("/pickers.js", "text/javascript", include_str!("pickers.js")),
    ("/place.js", "text/javascript", include_str!("place.js")),
    ("/point.js", "text/javascript", include_str!("point.js")),
    ("/prerequisites.js", "text/javascript", include_str!("prerequisites.js")),
    ("/readings.js", "text/javascript", include_str!("readings.js")),
    ("/recipe-forms.js", "text/javascript", include_str!("recipe-forms.js")),
    ("/recipes.js", "text/javascript", include_str!("recipes.js")),
    ("/rule-form.js", "text/javascript", include_str!("rule-form.js")),
    ("/rules.js", "text/javascript", include_str!("rules.js")),
    ("/safety.js", "text/javascript", include_str!("safety.js")),
    ("/saving.js", "text/javascript", include_str!("saving.js")),
    ("/scenes.js", "text/javascript", include_str!("scenes.js")),
    ("/sentence.js", "text/javascript", include_str!("sentence.js")),
    ("/stored.js", "text/javascript", include_str!("stored.js")),
    ("/subjects.js", "text/javascript", include_str!("subjects.js")),
    ("/texts.js", "text/javascript", include_str!("texts.js")),
    (
        "/thermostat-form.js",
        "text/javascript",
        include_str!("thermostat-form.js"),
    ),
    ("/traits.js", "text/javascript", include_str!("traits.js")),
    ("/tuning.js", "text/javascript", include_str!("tuning.js")),
    ("/virtual.js", "text/javascript", include_str!("virtual.js")),
    (
        "/virtual-drafts.js",
        "text/javascript",
        include_str!("virtual-drafts.js"),
    ),
    ("/virtual-form.js", "text/javascript", include_str!("virtual-form.js")),
    ("/widgets.js", "text/javascript", include_str!("widgets.js")),
    ("/wishes.js", "text/javascript", include_str!("wishes.js")),
    ("/vendor/uplot.css", "text/css", include_str!("vendor/uplot.css")),
    ("/vendor/uplot.js", "text/javascript", include_str!("vendor/uplot.js")),
    (
        "/vendor/uplot-license.txt",
        "text/plain",
        include_str!("vendor/uplot-license.txt"),
    ),
];

const OPERATOR_FILES: &[PageFile] = &[
    ("/operator", "text/html", include_str!("operator/index.html")),
    (
        "/operator/operator.css",
        "text/css",
        include_str!("operator/operator.css"),
    ),
    (
        "/operator/actions.js",
        "text/javascript",
        include_str!("operator/actions.js"),
    ),
    ("/operator/app.js", "text/javascript", include_str!("operator/app.js")),
    ("/operator/home.js", "text/javascript", include_str!("operator/home.js")),
    ("/operator/list.js", "text/javascript", include_str!("operator/list.js")),
    (
        "/operator/provider.js",
        "text/javascript",
        include_str!("operator/provider.js"),
    ),
];

/// Returns the routes of the operator's page, which a provider serves beside [`FILES`].
pub(crate) fn operator_router() -> Router {
    // `page_routes` also adds the files that all pages share, which are served with `FILES` already.
    let routes = page_routes::<()>(OPERATOR_FILES).filter(|(path, _)| path.starts_with("/operator"));
    routes.fold(Router::new(), |router, (path, route)| router.route(path, route))
}

#[cfg(test)]
mod tests {
    use sha2::{Digest as _, Sha256};

    use super::{FILES, OPERATOR_FILES, page_routes};

    #[test]
    fn each_imported_file_is_served() {
        let files = [FILES, OPERATOR_FILES].concat();
        let served: Vec<_> = page_routes::<()>(&files).map(|(path, _)| path.to_owned()).collect();

        for (file, _, text) in &files {
            let folder = if file.starts_with("/operator") { "/operator" } else { "" };
            for (path, _) in text.split(" from '.").skip(1).filter_map(|rest| rest.split_once('\'')) {
                let path = path
                    .strip_prefix('.')
                    .map_or_else(|| format!("{folder}{path}"), str::to_owned);
                assert!(served.contains(&path), "{file} imports {path}");
            }
        }
    }

    #[test]
    fn the_vendored_files_are_those_that_their_list_names() {
        let list = include_str!("vendor/VENDORED.md");
        let files = [
            ("uplot.js", include_str!("vendor/uplot.js")),
            ("uplot.css", include_str!("vendor/uplot.css")),
        ];
        for (name, text) in files {
            let sum = hex::encode(Sha256::digest(text));
            assert!(list.contains(&format!("`{sum}`")), "{name} has the sum {sum}");
        }
    }
}
