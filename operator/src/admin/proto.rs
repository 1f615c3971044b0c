//! The messages and the client, generated from `broker/proto/admin.proto`.

#![allow(unreachable_pub, clippy::all, clippy::pedantic, reason = "generated")]

tonic::include_proto!("chronik.admin.v1");

/// Leaves out the password.
impl std::fmt::Debug for SetUserPasswordRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SetUserPasswordRequest")
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}
