//! Converts effective settings to the options of rebuilds.

use std::time::Duration;

use chronik_core::metadata::rebuild::RebuildOptions;

use super::BrokerConfig;

impl BrokerConfig {
    pub fn rebuild_options(&self) -> RebuildOptions {
        let after_ms = u64::try_from(self.chronik_rebuild_after_ms).ok();
        RebuildOptions {
            after: after_ms.map(Duration::from_millis),
            disk_limit_percent: self.chronik_rebuild_disk_limit_percent.unsigned_abs(),
        }
    }
}
