//! What several commands share. No command imports another command.

pub(super) mod archived;
pub(super) mod describing;
pub(super) mod draft;
pub(super) mod erasure;
pub(super) mod files;
pub(super) mod gaps;
pub(super) mod members;
pub(super) mod owners;
pub(super) mod rebuilt;
pub(super) mod searching;
pub(super) mod serving;
pub(super) mod survivor;
pub(super) mod verifying;
pub(super) mod writes;
