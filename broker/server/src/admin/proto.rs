//! The generated types, client and server of `proto/admin.proto`.
#![allow(unreachable_pub, clippy::pedantic)]

tonic::include_proto!("chronik.admin.v1");

/// Leaves the password out.
impl std::fmt::Debug for SetUserPasswordRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SetUserPasswordRequest")
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}
