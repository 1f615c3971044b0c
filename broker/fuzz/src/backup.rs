//! The objects that hold backups in the object store.

use bytes::Bytes;
use chronik_core::metadata::{Image, Timeline};
use chronik_remote::backup::Backup;
use crc_fast::crc32_iscsi;

use super::seeds::Seed;

/// The input is an object. It is also taken as the length of a header, the header and a body, which
/// get a valid preamble.
pub fn backup(data: &[u8]) {
    decode(data.to_vec());
    let Some((&header_bytes, rest)) = data.split_first() else {
        return;
    };
    let (header, body) = rest.split_at(rest.len().min(header_bytes.into()));
    let mut object = b"CKBK\0\0\0\x01".to_vec();
    for part in [header, body] {
        object.extend((part.len() as u32).to_be_bytes());
        object.extend(crc32_iscsi(part).to_be_bytes());
    }
    object.extend(crc32_iscsi(&object).to_be_bytes());
    object.extend(rest);
    decode(object);
}

fn decode(object: Vec<u8>) {
    if let Ok(backup) = Backup::decode("key", &Bytes::from(object)) {
        let encoded = backup.encode().expect("it is small").concat();
        let again = Backup::decode("key", &encoded.into());
        assert_eq!(again.map(|it| it.header), Ok(backup.header));
    }
}

pub(super) fn seeds() -> Vec<Seed> {
    let backup = Backup::new(Timeline::FIRST, Image::empty("cluster"), 1000);
    let parts = backup.encode().expect("it is small");
    let unframed = [&[parts[1].len() as u8][..], &parts[1][..], &parts[2][..]].concat();
    let inputs = [("object", parts.concat()), ("parts", unframed)];
    let seed = |(name, bytes): (&str, Vec<u8>)| Seed {
        target: "backup",
        name: name.to_owned(),
        bytes,
    };
    inputs.map(seed).into()
}
