//! The messages and the client, generated from `broker/proto/mirror.proto`.

#![allow(unreachable_pub, clippy::all, clippy::pedantic, reason = "generated")]

tonic::include_proto!("chronik.mirror.v1");
