//! Stores that keytool and OpenSSL write.

use std::sync::LazyLock;

use proptest::prelude::*;
use tempfile::TempDir;

use super::*;
use crate::io::net::tls::CertificateSource;
use crate::io::net::tls::testing::{are_installed, run_tools};
use crate::io::net::tls::trust::TrustStore;
use crate::testing::skip;

/// A directory with the chain `a`, `middle`, `ca`, and the key and the chain in `a.pem`.
struct Files(TempDir);

impl Files {
    fn new(programs: &[&str]) -> Option<Self> {
        if !are_installed(programs) {
            skip(&format!("it needs {programs:?}"));
            return None;
        }
        let files = Self(TempDir::new().unwrap());
        files.run(
            "for name in ca middle a; do ec P-256 $name; done
             root ca; issue middle ca basicConstraints=CA:TRUE; issue a middle basicConstraints=CA:FALSE
             cat a.key a.crt middle.crt ca.crt >a.pem",
        );
        Some(files)
    }

    fn run(&self, script: &str) {
        run_tools(self.0.path(), script);
    }

    fn read(&self, name: &str) -> Vec<u8> {
        std::fs::read(self.0.path().join(name)).unwrap()
    }

    fn certificates(&self, names: &[&str]) -> Certificates {
        let read = |name: &&str| pem::certificates(&self.read(name)).unwrap();
        names.iter().flat_map(read).collect()
    }

    fn source(&self, name: &str) -> StoreSource {
        StoreSource::file(self.0.path().join(name))
    }

    /// Loads a key store as a listener does, and returns the error.
    fn error(&self, name: &str, store: Option<&str>, key: Option<&str>) -> Option<String> {
        load(self.source(name).with_key_passwords(store, key))
    }

    /// Runs the command in an error for a file, with `options` added to its last part.
    fn follow_advice(&self, error: &str, file: &str, options: &str) {
        let (_, command) = error.split_once(" with: ").expect(error);
        self.run(&format!("{} {options}", command.replace("FILE", file)));
    }
}

fn load(source: StoreSource) -> Option<String> {
    let (chain, key) = (source.clone(), source);
    let error = CertificateSource { chain, key }.load().err();
    error.map(|it| it.to_string())
}

#[track_caller]
fn assert_has(error: Option<String>, part: &str) -> String {
    let error = error.expect(part);
    assert!(error.contains(part) && !error.contains("secret"), "{error}");
    error
}

fn passwords(store: &str) -> Passwords {
    Passwords {
        store: Some(store.to_owned()),
        key: None,
    }
}

#[test]
fn pkcs12_of_openssl_is_read_with_modern_and_legacy_ciphers() {
    let Some(files) = Files::new(&["openssl"]) else {
        return;
    };
    files.run("ec P-256 other; root other; cat ca.crt other.crt middle.crt >unordered.pem");
    for (options, password) in [
        ("", "secret"),
        ("", "secret ä€"),
        ("", ""),
        ("-legacy", "secret"),
        ("-keypbe aes-128-cbc -certpbe NONE -macalg sha512", "secret"),
        ("-keypbe NONE -certpbe NONE -nomac", ""),
    ] {
        files.run(&format!(
            "openssl pkcs12 -export -inkey a.key -in a.crt -certfile unordered.pem {options} \
             -passout 'pass:{password}' -out a.p12"
        ));
        let given = Some(password).filter(|it| !it.is_empty());
        assert_eq!(files.error("a.p12", given, None), None, "{options}");
        let (store, expected) = (files.read("a.p12"), files.certificates(&["a.pem"]));
        assert_eq!(chain(&store, &passwords(password)), Ok(expected));
        // The CAs of a key are not trusted for that.
        assert_eq!(
            trusted_certificates(&store, given),
            Ok(files.certificates(&["a.crt"]))
        );
        if given.is_some() {
            assert_has(
                files.error("a.p12", Some("secret2"), None),
                "ssl.keystore.password is wrong",
            );
            assert_has(
                files.error("a.p12", None, None),
                "set ssl.keystore.password",
            );
        }
    }
    files.run(
        "openssl pkcs12 -export -nokeys -in unordered.pem -passout pass:secret -out trust.p12",
    );
    let store = files.read("trust.p12");
    assert_eq!(
        trusted_certificates(&store, Some("secret")),
        Ok(files.certificates(&["unordered.pem"]))
    );
    assert_eq!(
        trusted_certificates(&store, Some("x")),
        Err(FormatError::WrongPassword(TRUSTSTORE_PASSWORD))
    );
    assert_has(
        files.error("trust.p12", Some("secret"), None),
        "no private key",
    );
}

#[test]
fn der_and_encrypted_keys_are_read() {
    let Some(files) = Files::new(&["openssl"]) else {
        return;
    };
    for cipher in ["-v2 aes-256-cbc", "-v2 des3", "-v1 PBE-SHA1-3DES"] {
        files.run(&format!(
            "openssl pkcs8 -topk8 -in a.key {cipher} -passout pass:secret | cat a.crt - >locked.pem"
        ));
        let error = files.error("locked.pem", None, Some("secret"));
        if cipher == "-v2 des3" && error.is_some() {
            files.follow_advice(
                &assert_has(error, "cipher"),
                "locked.pem",
                "-passin pass:secret",
            );
            assert_eq!(files.read("key.pem"), files.read("a.key"));
            continue;
        }
        assert_eq!(error, None, "{cipher}");
        assert_has(
            files.error("locked.pem", None, Some("secret2")),
            "ssl.key.password is wrong",
        );
        assert_has(
            files.error("locked.pem", None, None),
            "set ssl.key.password",
        );
    }
    files.run("openssl x509 -in a.crt -outform der -out a.cer; openssl pkey -in a.key -outform der -out a.der");
    let (chain, key) = (files.source("a.cer"), files.source("a.der"));
    assert!(CertificateSource { chain, key }.load().is_ok());
    assert!(TrustStore::load(&files.source("a.cer")).is_ok());
    assert_has(files.error("a.cer", None, None), "no private key");
}

#[test]
fn the_command_in_a_refusal_gives_a_file_that_works() {
    let Some(files) = Files::new(&["openssl"]) else {
        return;
    };
    files.run(
        "export='openssl pkcs12 -export -in a.pem -passout pass:secret'
         $export -out a.p12; $export -legacy -keypbe PBE-SHA1-RC4-128 -out rc4.p12
         openssl ec -in a.key -aes256 -passout pass:secret -out old.key
         openssl pkcs8 -topk8 -provider default -provider legacy -v1 PBE-MD5-DES -in a.key -passout pass:secret -out des.key
         openssl crl2pkcs7 -nocrl -certfile ca.crt -outform der -out ca.p7b",
    );
    let convert = |error, part, file| {
        files.run("rm -f store.pem key.pem");
        files.follow_advice(&assert_has(error, part), file, "-passin pass:secret");
    };
    convert(
        files.error("rc4.p12", Some("secret"), None),
        "has a cipher",
        "rc4.p12",
    );
    assert_eq!(files.error("store.pem", None, None), None);
    // As in `tls_dir`.
    convert(load(files.source("a.p12")), "must not have", "a.p12");
    assert_eq!(load(files.source("store.pem")), None);
    for (file, part) in [("old.key", "old format"), ("des.key", "cipher")] {
        convert(files.error(file, None, Some("secret")), part, file);
        assert_eq!(files.read("key.pem"), files.read("a.key"));
    }
    let error = TrustStore::load(&files.source("ca.p7b")).unwrap_err();
    files.follow_advice(&error.to_string(), "ca.p7b", "");
    assert_eq!(
        files.certificates(&["store.pem"]),
        files.certificates(&["ca.crt"])
    );
}

#[test]
fn stores_of_keytool_are_read() {
    let Some(files) = Files::new(&["openssl", "keytool"]) else {
        return;
    };
    // keytool leaves the public part out of an EC key.
    files.run(
        "jks='-storetype JKS -keystore s.jks -storepass secret-ä'
         keytool -genkeypair $jks -keypass secret-key -alias own -keyalg EC -dname CN=own
         keytool -importcert $jks -alias ca -file ca.crt
         keytool -importkeystore -srckeystore s.jks -srcstorepass secret-ä -srcalias own -srckeypass secret-key \
           -destkeystore s.p12 -deststoretype PKCS12 -deststorepass secret -destkeypass secret
         keytool -importcert -keystore s.p12 -storepass secret -alias ca -file ca.crt
         openssl pkcs12 -in s.p12 -passin pass:secret -nodes -out s.pem",
    );
    let (store, key) = (Some("secret-ä"), Some("secret-key"));
    assert_eq!(files.error("s.jks", store, key), None);
    assert_eq!(files.error("s.p12", Some("secret"), None), None);
    assert_eq!(files.error("s.pem", None, None), None);
    assert_has(
        files.error("s.jks", key, key),
        "ssl.keystore.password is wrong",
    );
    assert_has(
        files.error("s.jks", store, store),
        "ssl.key.password is wrong",
    );
    assert_has(files.error("s.jks", store, None), "set ssl.key.password");
    assert_has(
        files.error("s.jks", None, None),
        "set ssl.keystore.password",
    );

    let (jks, both) = (files.read("s.jks"), files.certificates(&["s.pem"]));
    for (bytes, password) in [
        (&jks, store),
        (&jks, None),
        (&files.read("s.p12"), Some("secret")),
    ] {
        let trusted = trusted_certificates(bytes, password).unwrap();
        assert!(trusted.len() == 2 && both.iter().all(|it| trusted.contains(it)));
    }
    for length in 4..jks.len() {
        assert_eq!(
            trusted_certificates(&jks[..length], None),
            Err(FormatError::DamagedJks)
        );
    }
    let without_checksum = Passwords {
        store: None,
        key: key.map(str::to_owned),
    };
    let intact = private_key(&jks, &without_checksum).unwrap();
    for index in 4..jks.len() {
        let mut damaged = jks.clone();
        damaged[index] ^= 0x81;
        assert!(trusted_certificates(&damaged, store).is_err(), "{index}");
        assert!(private_key(&damaged, &without_checksum).map_or(true, |it| it == intact));
    }
}

#[test]
fn what_keytool_must_convert_works_after_the_command_in_the_refusal() {
    let Some(files) = Files::new(&["openssl", "keytool"]) else {
        return;
    };
    files.run(
        "for alias in one two; do
           keytool -genkeypair -storetype JCEKS -keystore s.jceks -storepass secret -keypass secret -alias $alias \
             -keyalg EC -dname CN=$alias
         done",
    );
    let (password, options) = (Some("secret"), "-srcstorepass secret -deststorepass secret");
    let error = assert_has(files.error("s.jceks", password, None), "JCEKS");
    files.follow_advice(&error, "s.jceks", options);
    files.run("mv store.p12 two.p12");
    let error = assert_has(
        files.error("two.p12", password, None),
        "several keys (one, two)",
    );
    files.follow_advice(&error.replace("ALIAS", "two"), "two.p12", options);
    assert_eq!(files.error("store.p12", password, None), None);

    files.run(&format!(
        "keytool -importkeystore -srckeystore store.p12 -destkeystore s.jks -deststoretype JKS {options}; rm store.p12"
    ));
    let error = assert_has(load(files.source("s.jks")), "must not have");
    let error = error.replace(" &&", &format!(" {options} &&"));
    files.follow_advice(&error, "s.jks", "-passin pass:secret");
    assert_eq!(load(files.source("store.pem")), None);
}

#[test]
fn a_file_without_an_end_is_refused() {
    assert_has(load(StoreSource::file("/dev/zero")), "larger than 16 MiB");
}

/// Few iterations, so that the test is quick.
static PKCS12: LazyLock<Vec<u8>> = LazyLock::new(|| {
    use p12_keystore::{Certificate, KeyStore, KeyStoreEntry, PrivateKey, PrivateKeyChain};
    let made = rcgen::generate_simple_self_signed(["a".to_owned()]).unwrap();
    let key = PrivateKey::from_der(&made.signing_key.serialize_der()).unwrap();
    let certificate = Certificate::from_der(made.cert.der()).unwrap();
    let mut store = KeyStore::new();
    let entry = PrivateKeyChain::new("a", key, [certificate]);
    store.add_entry("a", KeyStoreEntry::PrivateKeyChain(entry));
    let writer = store.writer("a").encryption_iterations(1).mac_iterations(1);
    writer.write().unwrap()
});

proptest! {
    #[test]
    fn a_damaged_pkcs12_store_gives_an_error_or_the_same_content(
        index in any::<prop::sample::Index>(),
        byte in any::<u8>(),
        is_cut in any::<bool>(),
    ) {
        let mut damaged = PKCS12.clone();
        *index.get_mut(&mut damaged) = byte;
        if is_cut {
            damaged.truncate(index.index(PKCS12.len()));
        }
        let intact = key_with_chain(&PKCS12, &passwords("a")).unwrap();
        prop_assert!(key_with_chain(&damaged, &passwords("a")).map_or(true, |it| it == intact));
    }

    #[test]
    fn no_content_causes_a_panic(
        start in prop::sample::select(vec![
            &[0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2, 0xff, 0, 0, 1, 0, 0, 0, 1, 0, 0][..],
            &[0x30, 0x84],
            &[0x30, 0x80, 2, 1, 3],
            &[0x30, 9, 2, 1],
        ]),
        rest in prop::collection::vec(prop_oneof![Just(0), Just(0xff), any::<u8>()], 0..60),
    ) {
        let bytes = [start, &rest].concat();
        prop_assert!(key_with_chain(&bytes, &passwords("a")).is_err());
        prop_assert!(trusted_certificates(&bytes, None).is_err());
    }
}
