//! The REST route of a home's logbook. The logbook is at the module, to which a provider passes the request.

use hearsay_home_core::model::logbook::LogQuery;
use hearsay_home_core::model::settings::Role;
use hearsay_home_core::model::status::Inquiry;
use hearsay_web::Parameters;

use super::access::LiveAccess;
use super::web::{DeferredExtraction, RestResult, json_response};

pub(super) async fn get_log<A: LiveAccess>(caller: A, query: DeferredExtraction<Parameters<LogQuery>>) -> RestResult {
    caller.read_settings(Role::Member, |_| ())?;

    let query = query?.0;
    query.check()?;
    json_response(caller.inquire(Inquiry::Log { query }).await)
}
