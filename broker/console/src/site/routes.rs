//! All pages and actions. Names are parameters and never part of a path, because `..` is a valid
//! group id.

use axum::http::Method;

use super::Route;
use crate::components::frame::Section::{
    Access, Clients, Groups, Overview, Records, Replication, Topics, Transactions,
};
use crate::pages::{
    acls, clients, events, group, group_actions, groups, jump, overview, produce, quotas, record,
    records, replication, topic, topic_actions, topic_settings, topics, transactions, users,
};

pub static ROUTES: &[Route] = &[
    Route::view::<overview::Overview>(Overview, "/"),
    Route::view::<jump::Jump>(Overview, "/jump"),
    Route::view::<topics::Topics>(Topics, "/topics"),
    Route::view::<topic::Topic>(Topics, "/topic"),
    Route::view::<topic_settings::Settings>(Topics, "/topic/settings"),
    Route::view::<topic_settings::Configure>(Topics, "/topic/configure"),
    Route::action::<topic_settings::Configure>(Topics, "/topic/configure"),
    Route::view::<topic_actions::Create>(Topics, "/topic/create"),
    Route::action::<topic_actions::Create>(Topics, "/topic/create"),
    Route::view::<topic_actions::AddPartitions>(Topics, "/topic/add-partitions"),
    Route::action::<topic_actions::AddPartitions>(Topics, "/topic/add-partitions"),
    Route::view::<topic_actions::DeleteRecords>(Topics, "/topic/delete-records"),
    Route::action::<topic_actions::DeleteRecords>(Topics, "/topic/delete-records"),
    Route::view::<topic_actions::Delete>(Topics, "/topic/delete"),
    Route::action::<topic_actions::Delete>(Topics, "/topic/delete"),
    Route::view::<topics::Chooser>(Records, "/records/topics"),
    Route::view::<records::Records>(Records, "/records"),
    Route::view::<record::Detail>(Records, "/record"),
    Route {
        method: Method::GET,
        path: "/record/download",
        section: Records,
        done: None,
        handler: super::download,
    },
    Route::view::<produce::Produce>(Records, "/record/produce"),
    Route::action::<produce::Produce>(Records, "/record/produce"),
    Route::view::<groups::Groups>(Groups, "/groups"),
    Route::view::<group::Group>(Groups, "/group"),
    Route::view::<group_actions::Reset>(Groups, "/group/reset"),
    Route::action::<group_actions::Reset>(Groups, "/group/reset"),
    Route::view::<group_actions::Delete>(Groups, "/group/delete"),
    Route::action::<group_actions::Delete>(Groups, "/group/delete"),
    Route::view::<replication::Replication>(Replication, "/replication"),
    Route::view::<replication::Elect>(Replication, "/replication/elect"),
    Route::action::<replication::Elect>(Replication, "/replication/elect"),
    Route::view::<events::Events>(Replication, "/events"),
    Route::view::<clients::Clients>(Clients, "/clients"),
    Route::view::<clients::Refusals>(Clients, "/refusals"),
    Route::view::<transactions::Open>(Transactions, "/transactions"),
    Route::view::<transactions::Abort>(Transactions, "/transaction/abort"),
    Route::action::<transactions::Abort>(Transactions, "/transaction/abort"),
    Route::view::<transactions::Hanging>(Transactions, "/transactions/hanging"),
    Route::view::<transactions::AbortHanging>(Transactions, "/transaction/abort-hanging"),
    Route::action::<transactions::AbortHanging>(Transactions, "/transaction/abort-hanging"),
    Route::view::<users::Users>(Access, "/users"),
    Route::view::<users::SetPassword>(Access, "/user/set"),
    Route::action::<users::SetPassword>(Access, "/user/set"),
    Route::view::<users::Delete>(Access, "/user/delete"),
    Route::action::<users::Delete>(Access, "/user/delete"),
    Route::view::<acls::Acls>(Access, "/acls"),
    Route::view::<acls::Create>(Access, "/acl/create"),
    Route::action::<acls::Create>(Access, "/acl/create"),
    Route::view::<acls::Delete>(Access, "/acl/delete"),
    Route::action::<acls::Delete>(Access, "/acl/delete"),
    Route::view::<quotas::Quotas>(Access, "/quotas"),
    Route::view::<quotas::Set>(Access, "/quota/set"),
    Route::action::<quotas::Set>(Access, "/quota/set"),
];
