//! Frames keep their bytes, and the decoder refuses everything else.

use std::fmt::Write as _;

use chronik_base::ids::{LeaderEpoch, NodeId, Offset};
use proptest::prelude::*;

use super::wire::{MAX_EPOCHS, MAX_REASON_BYTES};
use super::*;
use crate::log::EpochEntry;
use crate::log::producer_state::MAX_SENT_PRODUCER_BYTES;
use crate::stream::links::frame::{Hello, Lane, PartitionAck, PartitionProgress};
use crate::stream::links::testing::{identity, session};
use crate::stream::replication::{
    FollowerOffsets, FollowerState, LeaderOffsets, RejectReason, RemotePrefix, ReplicatedBatch,
    ResumePoint,
};

fn epoch_at(epoch: i32, start: i64) -> EpochEntry {
    EpochEntry {
        epoch: LeaderEpoch::new(epoch),
        start: Offset::new(start),
    }
}

/// One frame of every kind, in the order of their wire numbers.
fn one_of_each() -> Vec<Frame> {
    let batch = ReplicatedBatch {
        previous: Offset::new(5),
        base: Offset::new(6),
        end: Offset::new(9),
        bytes: Bytes::from_static(b"batch"),
    };
    let state = FollowerState {
        epochs: vec![epoch_at(1, 0), epoch_at(3, 7)],
        local_start: Offset::new(2),
        flushed_end: Offset::new(10),
        high_watermark: None,
        starts_at_remote_end: false,
    };
    let resume_point = ResumePoint {
        epochs: vec![epoch_at(4, 9)],
        truncate_to: Offset::new(8),
        start_at: Offset::new(9),
        remote_prefix: None,
        leader_log: None,
    };
    let leader_offsets = LeaderOffsets {
        high_watermark: Offset::new(12),
        log_start: Offset::new(3),
    };
    let follower_offsets = FollowerOffsets {
        log_start: Offset::new(4),
        flushed_end: Offset::new(11),
    };
    vec![
        Frame::Hello(Hello {
            cluster: "c1".to_owned(),
            from: identity(3, 7),
            to: NodeId::new(4),
            lane: Lane::CatchUp,
        }),
        Frame::HelloAck(identity(4, 8)),
        Frame::HelloRefused("no".to_owned()),
        Frame::OpenSession(session(2, 5)),
        Frame::FollowerState(session(2, 5), state.clone()),
        Frame::ResumePoint(session(2, 5), resume_point.clone()),
        Frame::Ready(session(2, 5)),
        Frame::Append(session(2, 5), batch),
        Frame::Ack(vec![PartitionAck {
            session: session(2, 5),
            offsets: follower_offsets,
        }]),
        Frame::Progress(vec![PartitionProgress {
            session: session(2, 5),
            offsets: leader_offsets,
        }]),
        Frame::Heartbeat,
        Frame::RejectSession(
            session(2, 5),
            RejectReason::NotContiguous {
                at: Offset::new(1),
                got: Offset::new(2),
            },
        ),
        Frame::FollowerState(
            session(2, 5),
            FollowerState {
                starts_at_remote_end: true,
                ..state.clone()
            },
        ),
        with_remote_prefix(3, Bytes::from_static(b"producers")),
        Frame::FollowerState(
            session(2, 5),
            FollowerState {
                high_watermark: Some(Offset::new(8)),
                starts_at_remote_end: true,
                ..state
            },
        ),
        Frame::ResumePoint(
            session(2, 5),
            ResumePoint {
                leader_log: Some(crate::stream::replication::LogExtent {
                    purged_end: Offset::new(4),
                    end: Offset::new(12),
                }),
                ..resume_point
            },
        ),
    ]
}

/// A resume point at offset 9.
fn with_remote_prefix(log_start: i64, producers: Bytes) -> Frame {
    let point = ResumePoint {
        epochs: vec![epoch_at(4, 3)],
        truncate_to: Offset::FIRST,
        start_at: Offset::new(9),
        remote_prefix: Some(RemotePrefix {
            log_start: Offset::new(log_start),
            producers,
        }),
        leader_log: None,
    };
    Frame::ResumePoint(session(2, 5), point)
}

#[test]
fn a_remote_prefix_is_bounded_and_lies_below_its_start() {
    let decoded = |log_start, bytes| {
        let frame = with_remote_prefix(log_start, vec![0; bytes].into());
        decode(&mut encoded(&frame), MAX_FRAME_BYTES).map(drop)
    };
    let limit = MAX_SENT_PRODUCER_BYTES;
    assert_eq!(decoded(8, limit), Ok(()));
    let bytes = limit + 1;
    assert_eq!(
        decoded(8, bytes),
        Err(FrameError::TooLarge { bytes, limit })
    );
    assert_eq!(
        decoded(9, 1),
        Err(FrameError::Inconsistent("offsets out of order"))
    );
}

fn encoded(frame: &Frame) -> BytesMut {
    let mut bytes = BytesMut::new();
    let payload = encode(frame, &mut bytes);
    bytes.extend(payload);
    bytes
}

#[test]
fn each_frame_has_its_golden_bytes() {
    let mut shown = String::new();
    for frame in one_of_each() {
        shown += frame.name();
        for (at, byte) in encoded(&frame).iter().enumerate() {
            let separator = if at == 0 {
                "\n  "
            } else if at % 4 == 0 {
                " "
            } else {
                ""
            };
            write!(shown, "{separator}{byte:02x}").expect("writing to a string can't fail");
        }
        shown.push('\n');
    }
    insta::assert_snapshot!(shown);
}

#[test]
fn each_frame_is_read_as_it_was_written_wherever_the_bytes_are_cut() {
    for frame in one_of_each() {
        let whole = encoded(&frame);
        for cut in 0..whole.len() {
            assert_eq!(
                decode(&mut whole[..cut].into(), MAX_FRAME_BYTES),
                Ok(None),
                "{} cut at {cut}",
                frame.name()
            );
        }
        let mut two: BytesMut = [&whole[..], &whole[..]].concat().as_slice().into();
        assert_eq!(decode(&mut two, MAX_FRAME_BYTES), Ok(Some(frame.clone())));
        assert_eq!(decode(&mut two, MAX_FRAME_BYTES), Ok(Some(frame)));
        assert!(two.is_empty());
    }
}

#[test]
fn a_large_batch_is_not_copied_on_the_leader() {
    for (len, is_copied) in [(MAX_COPIED_BYTES, true), (MAX_COPIED_BYTES + 1, false)] {
        let mut frame = one_of_each().swap_remove(7);
        let Frame::Append(_, batch) = &mut frame else {
            panic!("the eighth frame is an Append")
        };
        batch.bytes = vec![7; len].into();
        let expected = (!is_copied).then_some(batch.bytes.as_ptr());
        let payload = encode(&frame, &mut BytesMut::new());
        assert_eq!(payload.map(|it| it.as_ptr()), expected);
        assert_eq!(
            decode(&mut encoded(&frame), MAX_FRAME_BYTES),
            Ok(Some(frame))
        );
    }
}

#[test]
fn each_changed_byte_is_detected() {
    for frame in one_of_each() {
        let whole = encoded(&frame);
        for at in 0..whole.len() {
            let mut changed = whole.clone();
            changed[at] ^= 1;
            // With a larger length the frame only looks incomplete.
            assert!(
                !matches!(decode(&mut changed, MAX_FRAME_BYTES), Ok(Some(_))),
                "{} changed at {at}",
                frame.name()
            );
        }
    }
}

#[test]
fn frames_before_the_handshake_are_small() {
    let mut large = encoded(&Frame::HelloRefused("x".to_owned()));
    large[..4].copy_from_slice(&(MAX_HANDSHAKE_FRAME_BYTES as u32 + 1).to_le_bytes());
    let refused = FrameError::TooLarge {
        bytes: MAX_HANDSHAKE_FRAME_BYTES + 1,
        limit: MAX_HANDSHAKE_FRAME_BYTES,
    };
    assert_eq!(decode(&mut large, MAX_HANDSHAKE_FRAME_BYTES), Err(refused));
}

/// A frame with valid lengths and checksum around any header and payload.
fn framed(header: &[u8], payload: &[u8]) -> BytesMut {
    let mut frame = BytesMut::new();
    frame.put_u32_le((header.len() + payload.len()) as u32);
    frame.put_u32_le(header.len() as u32);
    let crc = crc_fast::crc32_iscsi(&[&frame[..], header, payload].concat());
    frame.put_u32_le(crc);
    frame.extend_from_slice(header);
    frame.extend_from_slice(payload);
    frame
}

#[test]
fn another_version_is_recognized_whatever_follows_it() {
    let hello = [&[0, 0, 0, 0, 2, 0][..], b"fields of version 2"].concat();
    assert_eq!(
        decode(&mut framed(&hello, b""), MAX_FRAME_BYTES),
        Err(FrameError::Version(2))
    );
}

#[test]
fn inconsistent_fields_are_refused() {
    let frames = one_of_each();
    let header = |frame: &Frame| {
        let bytes = encoded(frame);
        let header = u32::from_le_bytes([bytes[4], bytes[5], bytes[6], bytes[7]]) as usize;
        bytes[PREFIX..PREFIX + header].to_vec()
    };
    let refused =
        |mut frame: BytesMut| decode(&mut frame, MAX_FRAME_BYTES).unwrap_err().to_string();
    assert_eq!(
        refused(framed(&header(&frames[7]), b"")),
        "invalid frame: Append without a batch"
    );
    assert_eq!(
        refused(framed(&header(&frames[10]), b"x")),
        "invalid frame: payload without an Append"
    );
    assert_eq!(
        refused(framed(&[&header(&frames[10])[..], b"x"].concat(), b"")),
        "invalid frame: bytes after the header"
    );
    let mut nil = header(&frames[3]);
    nil[4..20].fill(0);
    assert_eq!(
        refused(framed(&nil, b"")),
        "invalid frame: reserved topic id"
    );
    let mut negative = header(&frames[3]);
    negative[20..24].fill(0xff);
    assert_eq!(
        refused(framed(&negative, b"")),
        "invalid frame: -1 is not a valid partition index"
    );
    let mut backwards = header(&frames[7]);
    backwards[36..44].copy_from_slice(&7_i64.to_le_bytes());
    assert_eq!(
        refused(framed(&backwards, b"x")),
        "invalid frame: offsets out of order"
    );
}

#[test]
fn a_batch_larger_than_kafkas_largest_request_fits() {
    let (previous, base, end) = (Offset::new(5), Offset::new(5), Offset::new(6));
    let batch = ReplicatedBatch {
        previous,
        base,
        end,
        bytes: vec![7; 102 << 20].into(),
    };
    let frame = Frame::Append(session(2, 5), batch);
    assert!(
        decode(&mut encoded(&frame), MAX_FRAME_BYTES) == Ok(Some(frame)),
        "it is decoded as it was encoded"
    );
}

#[test]
fn long_reasons_and_histories_are_shortened() {
    let long = Frame::HelloRefused("ä".repeat(MAX_REASON_BYTES));
    let Ok(Some(Frame::HelloRefused(reason))) =
        decode(&mut encoded(&long), MAX_HANDSHAKE_FRAME_BYTES)
    else {
        panic!("it was a HelloRefused")
    };
    assert_eq!(reason, "ä".repeat(MAX_REASON_BYTES / 2));
    let epochs: Vec<_> = (0..=MAX_EPOCHS as i32)
        .map(|epoch| epoch_at(epoch, i64::from(epoch)))
        .collect();
    let state = FollowerState {
        epochs,
        local_start: Offset::FIRST,
        flushed_end: Offset::new(1 << 20),
        high_watermark: None,
        starts_at_remote_end: false,
    };
    let Ok(Some(Frame::FollowerState(_, decoded))) = decode(
        &mut encoded(&Frame::FollowerState(session(0, 1), state)),
        MAX_FRAME_BYTES,
    ) else {
        panic!("it was a FollowerState")
    };
    assert_eq!(
        (decoded.epochs.len(), decoded.epochs[0]),
        (MAX_EPOCHS, epoch_at(1, 1))
    );
}

#[test]
fn the_longest_lists_fit() {
    let ack = PartitionAck {
        session: session(0, 1),
        offsets: FollowerOffsets::flushed_to(Offset::FIRST),
    };
    let progress = PartitionProgress {
        session: session(0, 1),
        offsets: LeaderOffsets {
            high_watermark: Offset::FIRST,
            log_start: Offset::FIRST,
        },
    };
    for frame in [
        Frame::Ack(vec![ack; MAX_ENTRIES]),
        Frame::Progress(vec![progress; MAX_ENTRIES]),
    ] {
        assert_eq!(
            decode(&mut encoded(&frame), MAX_FRAME_BYTES),
            Ok(Some(frame))
        );
    }
}

proptest! {
    #[test]
    fn any_bytes_are_decoded_without_a_panic(header in prop::collection::vec(any::<u8>(), 0..100), kind in 0..16_u8) {
        let _ = decode(&mut header.as_slice().into(), MAX_FRAME_BYTES);
        let header = [&[kind, 0, 0, 0][..], &header].concat();
        let _ = decode(&mut framed(&header, b""), MAX_FRAME_BYTES);
        let _ = decode(&mut framed(&header, b"batch"), MAX_FRAME_BYTES);
    }
}
