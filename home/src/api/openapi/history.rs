//! Describes the routes for history, energy and the logbook.

use hearsay_home_core::model::energy::corrections::{CorrectionRequest, CorrectionView};
use hearsay_home_core::model::energy::overview::EnergyOverview;
use hearsay_home_core::model::energy::roles::EnergySetup;
use hearsay_home_core::model::history::{History, HistoryQuery};
use hearsay_home_core::model::logbook::{LogPage, LogQuery};
use hearsay_home_core::model::schema::Id;
use hearsay_home_core::model::summary::consumption::{Consumption, ConsumptionQuery};
use hearsay_home_core::model::summary::periods::PeriodQuery;
use hearsay_web::openapi::Api;

use super::route;

pub(super) fn describe(api: &mut Api) {
    route(
        api,
        "GET /api/consumption",
        "The consumption of a counter per local hour, day or month",
    )
    .with("operationId", "getConsumption")
    .with(
        "description",
        "At a provider, 429 while the home has 128 queries of history in progress at one process.",
    )
    .query::<ConsumptionQuery>()
    .returns::<Consumption>(200, "At most 5,000 whole periods, oldest first.")
    .fails(&["Invalid", "NotFound"]);

    route(
        api,
        "GET /api/energy",
        "Grid, solar, use and cost of the house per local hour, day or month, in kWh",
    )
    .with("operationId", "getEnergy")
    .with(
        "description",
        "At a provider, 429 while the home has 128 queries of history in progress at one process.",
    )
    .query::<PeriodQuery>()
    .returns::<EnergyOverview>(
        200,
        "At most 1,000 whole periods, oldest first. False readings book nothing.",
    )
    .fails(&["Invalid"]);

    route(api, "GET /api/energy/setup", "The owner's choice of meters and prices")
        .with("operationId", "getEnergySetup")
        .returns::<EnergySetup>(200, "The setup.");

    route(api, "PUT /api/energy/setup", "Replace it")
        .with("operationId", "putEnergySetup")
        .body::<EnergySetup>()
        .returns::<EnergySetup>(200, "The setup.")
        .fails(&["Invalid", "Managed", "TooLarge", "NoResponse"]);

    route(api, "GET /api/energy/corrections", "The owner's corrections of meters")
        .with("operationId", "listCorrections")
        .returns::<Vec<CorrectionView>>(200, "Newest first.");

    route(
        api,
        "PUT /api/energy/corrections/{name}",
        "Discard a reading, or set the amount of a period",
    )
    .with("operationId", "putCorrection")
    .segment::<Id>("name", "The correction's name.")
    .body::<CorrectionRequest>()
    .returns::<CorrectionView>(200, "It existed already.")
    .returns::<CorrectionView>(201, "Created.")
    .fails(&["Invalid", "NotFound", "CorrectionConflict", "TooLarge", "NoResponse"]);

    route(api, "DELETE /api/energy/corrections/{name}", "Undo a correction")
        .with("operationId", "deleteCorrection")
        .segment::<Id>("name", "The correction's name.")
        .returns_nothing(204, "Undone.")
        .fails(&["Invalid", "NotFound", "Managed", "NoResponse"]);

    route(api, "GET /api/history", "The readings of a point, or their buckets")
        .with("operationId", "getHistory")
        .with(
            "description",
            "At a provider, 429 while the home has 128 queries of history in progress at one process.",
        )
        .query::<HistoryQuery>()
        .returns::<History>(200, "Readings, or buckets if there is a step.")
        .fails(&["Invalid", "NotFound"]);

    route(
        api,
        "GET /api/log",
        "A page of the logbook: changes of state, alarms, runs of rules and commands, newest first",
    )
    .with("operationId", "getLog")
    .with(
        "description",
        "A filter also selects the runs of the rules that test or set one of its devices.",
    )
    .query::<LogQuery>()
    .returns::<LogPage>(200, "Up to 100 entries, or up to 500 if all have the same time.")
    .fails(&["Invalid", "NoAnswerFromModule"]);
}
