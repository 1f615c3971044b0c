//! Writes a certificate and its private key as a PKCS#12 file (RFC 7292), with the algorithms that Java
//! and OpenSSL use by default: AES-256-CBC with PBKDF2 for the key, and HMAC-SHA-256 for the file.

use std::num::NonZeroU32;

use aes::cipher::block_padding::Pkcs7;
use aes::cipher::{BlockEncryptMut, KeyIvInit};
use ring::digest::{self, SHA256};
use ring::{hmac, pbkdf2};
use x509_parser::pem::parse_x509_pem;
use yasna::models::ObjectIdentifier;
use yasna::{Tag, construct_der};

/// OpenSSL's default. More would protect nothing, because the password is random.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(2048).unwrap();

const DATA: &[u64] = &[1, 2, 840, 113_549, 1, 7, 1];
const SHROUDED_KEY_BAG: &[u64] = &[1, 2, 840, 113_549, 1, 12, 10, 1, 2];
const CERTIFICATE_BAG: &[u64] = &[1, 2, 840, 113_549, 1, 12, 10, 1, 3];
const X509_CERTIFICATE: &[u64] = &[1, 2, 840, 113_549, 1, 9, 22, 1];
const FRIENDLY_NAME: &[u64] = &[1, 2, 840, 113_549, 1, 9, 20];
const LOCAL_KEY_ID: &[u64] = &[1, 2, 840, 113_549, 1, 9, 21];
const PBES2: &[u64] = &[1, 2, 840, 113_549, 1, 5, 13];
const PBKDF2: &[u64] = &[1, 2, 840, 113_549, 1, 5, 12];
const HMAC_WITH_SHA256: &[u64] = &[1, 2, 840, 113_549, 2, 9];
const AES256_CBC: &[u64] = &[2, 16, 840, 1, 101, 3, 4, 1, 42];
const SHA256_ID: &[u64] = &[2, 16, 840, 1, 101, 3, 4, 2, 1];

/// `certificate` and `key` (PKCS#8) are PEM; the result is `None` if they are not.
///
/// The same arguments give the same file, so that a Secret is written only if they have changed. For that
/// the salts and the IV are derived from the private key, which makes them unique and unpredictable.
pub(super) fn encode(
    alias: &str,
    certificate: &[u8],
    key: &[u8],
    password: &str,
) -> Option<Vec<u8>> {
    let der = |pem| parse_x509_pem(pem).ok().map(|(_, pem)| pem.contents);
    let (certificate, key) = (der(certificate)?, der(key)?);
    let seed = hmac::Key::new(hmac::HMAC_SHA512, &key);
    let seed = hmac::sign(&seed, &[&certificate, password.as_bytes()].concat());
    let ([key_salt, iv, mac_salt, key_id], []) = seed.as_ref().as_chunks::<16>() else {
        unreachable!("SHA-512 has 64 bytes");
    };
    let attributes = set(&[
        typed(
            FRIENDLY_NAME,
            &set(&[construct_der(|it| it.write_bmp_string(alias))]),
        ),
        typed(LOCAL_KEY_ID, &set(&[octets(key_id)])),
    ]);
    // Each bag is in a content of its own, as Java and OpenSSL write it.
    let content = |kind: &[u64], value: &[u8]| {
        let bag = sequence(&[&oid(kind), &explicit(value), &attributes]);
        data(&sequence(&[&bag]))
    };
    let certificate = typed(X509_CERTIFICATE, &explicit(&octets(&certificate)));
    let contents = sequence(&[
        &content(SHROUDED_KEY_BAG, &encrypt(&key, password, key_salt, iv)),
        &content(CERTIFICATE_BAG, &certificate),
    ]);
    let mac = mac_data(&contents, password, mac_salt);
    Some(sequence(&[&integer(3), &data(&contents), &mac]))
}

/// An `EncryptedPrivateKeyInfo` with PBES2 (RFC 8018).
fn encrypt(key: &[u8], password: &str, salt: &[u8], iv: &[u8; 16]) -> Vec<u8> {
    let mut secret = [0; 32];
    let algorithm = pbkdf2::PBKDF2_HMAC_SHA256;
    pbkdf2::derive(
        algorithm,
        ITERATIONS,
        salt,
        password.as_bytes(),
        &mut secret,
    );
    let cipher = cbc::Encryptor::<aes::Aes256>::new(&secret.into(), iv.into());
    let encrypted = cipher.encrypt_padded_vec_mut::<Pkcs7>(key);
    let derivation = sequence(&[
        &octets(salt),
        &integer(ITERATIONS.get()),
        &typed(HMAC_WITH_SHA256, &null()),
    ]);
    let parameters = sequence(&[&typed(PBKDF2, &derivation), &typed(AES256_CBC, &octets(iv))]);
    sequence(&[&typed(PBES2, &parameters), &octets(&encrypted)])
}

/// The key of the MAC is derived as in appendix B of RFC 7292. It needs only the first block of that.
fn mac_data(contents: &[u8], password: &str, salt: &[u8]) -> Vec<u8> {
    const PURPOSE_MAC: u8 = 3;
    let block = SHA256.block_len();
    let in_whole_blocks = |bytes: &[u8]| -> Vec<u8> {
        let length = bytes.len().next_multiple_of(block);
        bytes.iter().copied().cycle().take(length).collect()
    };
    let password = password.encode_utf16().chain([0]);
    let password: Vec<u8> = password.flat_map(u16::to_be_bytes).collect();
    let input = [
        vec![PURPOSE_MAC; block],
        in_whole_blocks(salt),
        in_whole_blocks(&password),
    ];
    let mut key = digest::digest(&SHA256, &input.concat());
    for _ in 1..ITERATIONS.get() {
        key = digest::digest(&SHA256, key.as_ref());
    }
    let mac = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key.as_ref()), contents);
    let mac = sequence(&[&typed(SHA256_ID, &null()), &octets(mac.as_ref())]);
    sequence(&[&mac, &octets(salt), &integer(ITERATIONS.get())])
}

/// A `ContentInfo` without encryption.
fn data(content: &[u8]) -> Vec<u8> {
    typed(DATA, &explicit(&octets(content)))
}

/// An identifier, and a value of the type that it names.
fn typed(id: &[u64], value: &[u8]) -> Vec<u8> {
    sequence(&[&oid(id), value])
}

fn sequence(items: &[&[u8]]) -> Vec<u8> {
    construct_der(|it| it.write_sequence(|all| all.next().write_der(&items.concat())))
}

fn set(items: &[Vec<u8>]) -> Vec<u8> {
    construct_der(|it| {
        it.write_set_of(|all| {
            for item in items {
                all.next().write_der(item);
            }
        });
    })
}

fn explicit(value: &[u8]) -> Vec<u8> {
    construct_der(|it| it.write_tagged(Tag::context(0), |inner| inner.write_der(value)))
}

fn oid(id: &[u64]) -> Vec<u8> {
    construct_der(|it| it.write_oid(&ObjectIdentifier::from_slice(id)))
}

fn octets(bytes: &[u8]) -> Vec<u8> {
    construct_der(|it| it.write_bytes(bytes))
}

fn integer(value: u32) -> Vec<u8> {
    construct_der(|it| it.write_u32(value))
}

fn null() -> Vec<u8> {
    vec![0x05, 0x00]
}
