//! Tests of the admin service. The modules are named like those that they test.

mod acls;
mod configs;
mod damage;
mod describe;
mod drains;
mod fixture;
mod maintenance;
mod members;
mod nodes;
mod partition_requests;
mod rebalance;
mod replica_sizes;
mod stops;
mod topics;
mod users;
