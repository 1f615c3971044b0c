//! The kinds of operations, as the status and events name them.

pub const CONFIGURE: &str = "Configure";
pub const FORM: &str = "Form";
pub const RECOVER: &str = "Recover";
pub const RESTORE: &str = "Restore";
pub const RESUME: &str = "Resume";
pub const ROLL: &str = "Roll";
pub const SCALE_DOWN: &str = "ScaleDown";
pub const SCALE_UP: &str = "ScaleUp";
pub const SUSPEND: &str = "Suspend";
pub const UPGRADE: &str = "Upgrade";
pub const VOLUME_CHANGE: &str = "VolumeChange";
pub const VOLUME_GROWTH: &str = "VolumeGrowth";
pub const VOLUME_REPLACEMENT: &str = "VolumeReplacement";
pub const VOTER_CHANGE: &str = "VoterChange";

pub const ALL: [&str; 14] = [
    CONFIGURE,
    FORM,
    RECOVER,
    RESTORE,
    RESUME,
    ROLL,
    SCALE_DOWN,
    SCALE_UP,
    SUSPEND,
    UPGRADE,
    VOLUME_CHANGE,
    VOLUME_GROWTH,
    VOLUME_REPLACEMENT,
    VOTER_CHANGE,
];
