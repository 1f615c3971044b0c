//! Decisions for given states, then invariants of decisions for random states
//! and random sequences.

mod additional_volumes;
mod balancing;
mod convergence;
mod evictions;
mod fill;
mod fixture;
mod leaders;
mod machines;
mod only_copies;
mod progress;
mod random;
mod refusals;
mod replacements;
mod roll;
mod scale;
mod sequences;
mod simulation;
mod suspension;
mod volumes;
mod voters;
mod waits;
