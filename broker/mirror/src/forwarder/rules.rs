//! Which batches are forwarded, and what their producers are told.
//!
//! Java, librdkafka and franz-go all retry the four codes that are used for passing trouble.
//! librdkafka takes only NOT_ENOUGH_REPLICAS and NOT_LEADER_OR_FOLLOWER as "not appended".

use std::sync::Arc;

use chronik_base::ids::{Offset, ProducerId};
use chronik_base::record::batch::BatchHeader;
use chronik_core::metadata::Image;
use chronik_core::metadata::mirror::{MirrorState, MirrorTopic, Takeover};
use chronik_core::stream::{MirrorPosition, Partition};
use chronik_protocol::ErrorCode;

use super::ForwardError;
use crate::source::source_text;

fn error(code: ErrorCode, message: &str) -> ForwardError {
    ForwardError {
        code,
        message: source_text(message),
    }
}

pub(super) fn not_sent(why: &str) -> ForwardError {
    error(ErrorCode::NotEnoughReplicas, why)
}

pub(super) fn maybe_appended(why: &str) -> ForwardError {
    error(ErrorCode::NotEnoughReplicasAfterAppend, why)
}

pub(super) fn timed_out(why: &str) -> ForwardError {
    error(ErrorCode::RequestTimedOut, why)
}

pub(super) fn not_leader() -> ForwardError {
    let why = "this node no longer leads the partition as a mirror";
    error(ErrorCode::NotLeaderOrFollower, why)
}

/// Returns the header of a batch that may be forwarded. The source checks its contents.
pub(super) fn check_batch(
    records: &[u8],
    ambiguous_ids: Option<ProducerId>,
) -> Result<BatchHeader, ForwardError> {
    let header = BatchHeader::read(records);
    let header = header.map_err(|why| error(ErrorCode::CorruptMessage, &why.to_string()))?;
    // A source may close the connection because of these, which other producers use too.
    if header.size() != records.len() || header.is_control() || header.last_offset_delta < 0 {
        let why = "a request must have exactly one batch of records for a partition";
        return Err(error(ErrorCode::InvalidRecord, why));
    }
    if header.is_transactional() {
        let why = "transactions are not forwarded to a mirror's source; write there until the topic is promoted";
        return Err(error(ErrorCode::PolicyViolation, why));
    }
    if let Some(id) = header.producer().filter(|id| Some(*id) < ambiguous_ids) {
        return Err(error(
            ErrorCode::PolicyViolation,
            &format!(
                "both this cluster and the mirror's source may have given out the producer id {id}, so its batches are not forwarded; restart the producer to get a new id"
            ),
        ));
    }
    Ok(header)
}

/// Fails unless a batch that is sent now is likely to come back.
pub(super) fn check_partition<'a>(
    image: &'a Image,
    partition: &Partition,
) -> Result<(&'a Arc<MirrorTopic>, MirrorPosition), ForwardError> {
    let position = partition.mirror_position().map_err(|_| not_leader())?;
    let topic = image.mirror_topic(partition.id().topic);
    let topic = topic.ok_or_else(not_leader)?;
    let mirror = image.mirror(&topic.mirror);
    let why = if matches!(
        topic.state,
        MirrorState::Stopping | MirrorState::Stopped { .. }
    ) {
        "the mirror topic is being promoted, and takes records again in a few seconds"
    } else if !mirror.is_some_and(|it| it.spec.forwards_produce) {
        "the mirror no longer forwards records"
    } else if !image.is_copied(&partition.id()) {
        "the mirror partition is paused or has failed; see chronik mirror describe"
    } else if !position.has_minimum_isr {
        "the partition has fewer in-sync replicas than min.insync.replicas"
    } else {
        return Ok((topic, position));
    };
    Err(not_sent(why))
}

pub(super) fn takeover(image: &Image, partition: &Partition) -> Option<Takeover> {
    image.partition(&partition.id())?.mirror.as_ref()?.takeover
}

/// The end of a batch that the source has appended at this offset.
pub(super) fn end_of(header: &BatchHeader, base: Offset) -> Result<Offset, ForwardError> {
    let end = base
        .get()
        .checked_add(i64::from(header.last_offset_delta) + 1);
    let invalid = || maybe_appended("the mirror's source names an invalid offset");
    end.map(Offset::new).ok_or_else(invalid)
}

/// The source has named an offset that the log had before the batch was sent. `stored` is the batch
/// there, unless retention has removed it.
pub(super) fn check_repeated(
    sent: &BatchHeader,
    stored: Option<&BatchHeader>,
) -> Result<(), ForwardError> {
    let identity = |it: &BatchHeader| (it.producer_id, it.producer_epoch, it.base_sequence);
    let is_same = |stored: &BatchHeader| stored.count == 0 || identity(stored) == identity(sent);
    if sent.producer().is_some() && stored.is_none_or(is_same) {
        return Ok(());
    }
    Err(maybe_appended(
        "the mirror's source has appended the batch where this log has other records; see chronik mirror describe",
    ))
}

/// Why the source has not acknowledged a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Failure {
    /// It was not appended, and may be later.
    NotAppended(String),
    /// Likewise, but the source may want to know whether its producer has an earlier batch (rule first-batch).
    MayBeUnconfirmed(String),
    /// It may have been appended.
    Unknown(String),
    /// It does not follow its producer's last batch, which may have failed just before.
    OutOfOrder(ForwardError),
    /// Sending it again would not help.
    Refused(ForwardError),
}

impl Failure {
    /// Interprets an error code of the source.
    pub(super) fn of(code: i16, message: Option<&str>) -> Self {
        use ErrorCode as Code;
        let known = Code::from_code(code);
        let name = known.map_or_else(|| format!("error {code}"), |it| format!("{it:?}"));
        let why = match message.filter(|it| !it.is_empty()) {
            Some(message) => format!("the mirror's source answers {name}: {message}"),
            None => format!("the mirror's source answers {name}"),
        };
        match known {
            Some(
                Code::NotLeaderOrFollower
                | Code::KafkaStorageError
                | Code::NotEnoughReplicasAfterAppend
                | Code::RequestTimedOut
                | Code::NetworkException,
            ) => Self::Unknown(why),
            Some(
                Code::UnknownTopicOrPartition
                | Code::UnknownTopicId
                | Code::InconsistentTopicId
                | Code::LeaderNotAvailable
                | Code::BrokerNotAvailable
                | Code::ReplicaNotAvailable
                | Code::FencedLeaderEpoch
                | Code::UnknownLeaderEpoch
                | Code::ThrottlingQuotaExceeded,
            ) => Self::NotAppended(why),
            Some(Code::NotEnoughReplicas) => Self::MayBeUnconfirmed(why),
            Some(code @ (Code::OutOfOrderSequenceNumber | Code::UnknownProducerId)) => {
                Self::OutOfOrder(error(code, &why))
            }
            // Producers take it for an acknowledgement, but the batch may not be here yet.
            Some(Code::DuplicateSequenceNumber) => Self::Refused(maybe_appended(&why)),
            // The producer's own rights are not the cause.
            Some(Code::TopicAuthorizationFailed | Code::ClusterAuthorizationFailed) => {
                let why = format!("{why}; allow the mirror's user to write to the topic there");
                Self::Refused(error(Code::PolicyViolation, &why))
            }
            Some(
                code @ (Code::CorruptMessage
                | Code::InvalidRecord
                | Code::InvalidTimestamp
                | Code::MessageTooLarge
                | Code::RecordListTooLarge
                | Code::InvalidProducerEpoch
                | Code::InvalidTxnState
                | Code::InvalidTopicException
                | Code::PolicyViolation
                | Code::UnsupportedCompressionType
                | Code::UnsupportedForMessageFormat),
            ) => Self::Refused(error(code, &why)),
            _ => Self::Refused(error(Code::UnknownServerError, &why)),
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::ProducerEpoch;
    use chronik_base::record::{BatchBuilder, Compression};

    use super::*;

    fn batch(build: impl FnOnce(BatchBuilder) -> BatchBuilder) -> Vec<u8> {
        let builder = build(BatchBuilder::new(Compression::None));
        builder.record(0, None, Some(b"v")).build_vec()
    }

    fn idempotent(id: i64, sequence: i32) -> Vec<u8> {
        batch(|it| it.idempotent(ProducerId::new(id), ProducerEpoch::FIRST, sequence))
    }

    #[test]
    fn mirror_rule_23_transactions_ambiguous_ids_and_damaged_batches_are_refused() {
        let code = |records: &[u8]| {
            let checked = check_batch(records, Some(ProducerId::new(1_000)));
            checked.err().map(|it| it.code)
        };
        let plain = batch(|it| it);
        assert_eq!(code(&plain), None);
        assert_eq!(code(&idempotent(1_000, 0)), None);
        assert_eq!(code(&idempotent(999, 0)), Some(ErrorCode::PolicyViolation));
        assert!(check_batch(&idempotent(0, 0), None).is_ok());
        let transactional =
            batch(|it| it.transactional(ProducerId::new(5_000), ProducerEpoch::FIRST, 0));
        assert_eq!(code(&transactional), Some(ErrorCode::PolicyViolation));
        assert_eq!(code(&plain.repeat(2)), Some(ErrorCode::InvalidRecord));
        assert_eq!(code(&plain[..20]), Some(ErrorCode::CorruptMessage));
    }

    #[test]
    fn mirror_rule_23_an_old_offset_is_acknowledged_only_for_the_same_batch() {
        let header = |records: Vec<u8>| BatchHeader::read(&records).unwrap();
        let (sent, plain) = (header(idempotent(7, 3)), header(batch(|it| it)));
        assert!(check_repeated(&sent, Some(&sent)).is_ok());
        assert!(check_repeated(&sent, Some(&header(idempotent(7, 4)))).is_err());
        assert!(check_repeated(&plain, Some(&plain)).is_err());
        assert_eq!(end_of(&sent, Offset::new(5)), Ok(Offset::new(6)));
        assert!(end_of(&sent, Offset::new(i64::MAX)).is_err());
    }

    #[test]
    fn mirror_rule_23_no_error_of_the_source_looks_like_an_acknowledgement() {
        let of = |code: ErrorCode| Failure::of(code.code(), Some("a\nb"));
        assert!(matches!(
            of(ErrorCode::NotEnoughReplicas),
            Failure::MayBeUnconfirmed(_)
        ));
        assert!(matches!(
            of(ErrorCode::LeaderNotAvailable),
            Failure::NotAppended(_)
        ));
        // A deposed leader gives it also to a batch that it has appended.
        assert!(matches!(
            of(ErrorCode::NotLeaderOrFollower),
            Failure::Unknown(_)
        ));
        for (code, expected) in [
            (
                ErrorCode::DuplicateSequenceNumber,
                ErrorCode::NotEnoughReplicasAfterAppend,
            ),
            (ErrorCode::MessageTooLarge, ErrorCode::MessageTooLarge),
            (
                ErrorCode::TopicAuthorizationFailed,
                ErrorCode::PolicyViolation,
            ),
            (
                ErrorCode::RebootstrapRequired,
                ErrorCode::UnknownServerError,
            ),
        ] {
            let Failure::Refused(error) = of(code) else {
                panic!("{code:?} is retried");
            };
            assert_eq!(error.code, expected);
            assert!(error.message.contains(r"a\nb"), "{}", error.message);
        }
    }
}
