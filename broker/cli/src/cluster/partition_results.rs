//! The output of a command that changes several partitions.

use crate::Failure;
use crate::output::Output;
use chronik_server::admin::proto::PartitionResult;

/// Prints the result of each partition: `success`, or why it was refused. Fails if any was refused.
pub(super) fn print_partition_results(
    out: Output,
    results: &[PartitionResult],
    success: &str,
) -> Result<(), Failure> {
    #[derive(serde::Serialize)]
    struct Row<'a> {
        topic: &'a str,
        partition: i32,
        error: Option<&'a str>,
    }
    let rows = results.iter().map(|result| Row {
        topic: &result.topic,
        partition: result.partition,
        error: (!result.error.is_empty()).then_some(result.error.as_str()),
    });
    let rows: Vec<Row<'_>> = rows.collect();
    if rows.is_empty() {
        return out.print(&rows, |_| "there was nothing to do\n".to_owned());
    }
    out.print_table(&["TOPIC", "PARTITION", "RESULT"], &rows, |row| {
        vec![
            row.topic.to_owned(),
            row.partition.to_string(),
            row.error.unwrap_or(success).to_owned(),
        ]
    })?;
    let refused = rows.iter().filter(|row| row.error.is_some()).count();
    if refused > 0 {
        return Err(Failure::Failed(format!(
            "{refused} of {} partitions were refused",
            rows.len()
        )));
    }
    Ok(())
}
