//! Moves replicas to the racks that their partitions lack, whatever that does to the load. The steps
//! that follow even it out again, and never take a partition out of a rack.

use super::model::{Model, Step, StepKind};

pub(super) fn repair_spread(model: &mut Model<'_>) {
    for partition in 0..model.cluster.partitions.len() {
        while model.may_continue(1)
            && let Some(step) = best_repair(model, partition)
        {
            model.apply(step);
        }
    }
}

/// The repair that does the most for the balance.
fn best_repair(model: &Model<'_>, partition: usize) -> Option<Step> {
    let gain = |step: &Step| {
        let on_source = model.effect_on_source(StepKind::Replica, partition, step.from);
        on_source.and(model.effect_on_destination(step)).gain
    };
    let repairs = model.repairs(partition).into_iter();
    let best = repairs
        .map(|step| (gain(&step), step))
        .max_by(|a, b| a.0.total_cmp(&b.0));
    best.map(|(_, step)| step)
}
