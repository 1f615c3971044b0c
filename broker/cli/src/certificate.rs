//! `chronik certificate`: copies one node's certificate out of a directory with the certificates of
//! all nodes, and keeps the copy up to date.
//!
//! On Kubernetes the pods of a StatefulSet mount the same Secret, which holds the keys of all its
//! nodes. This command runs in a sidecar container, the only one that mounts the Secret. The
//! broker, which is exposed to the network, sees only its own key.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use chronik_base::io::signals::StopSignals;
use clap::Args;

use super::Failure;
use super::exit::note;

/// How often to check for new certificates. The broker checks its own directory just as often.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The CAs that the node trusts.
const CA_FILE: &str = "ca.crt";
/// The files that the broker reads.
const BROKER_FILES: [&str; 3] = [CA_FILE, "tls.crt", "tls.key"];

#[derive(Debug, Args)]
pub(super) struct CertificateArgs {
    /// Source directory with ca.crt, and with NAME.crt and NAME.key for each node
    #[arg(long, value_name = "DIR", required_unless_present = "check")]
    from: Option<PathBuf>,
    /// Name of the node in the source directory
    #[arg(long, value_name = "NAME", required_unless_present = "check")]
    name: Option<String>,
    /// Target directory for ca.crt, tls.crt and tls.key
    #[arg(long, value_name = "DIR")]
    into: PathBuf,
    /// Only check whether the target directory has these files: exit code 0 or 1
    #[arg(long, conflicts_with_all = ["from", "name"])]
    check: bool,
}

pub(super) async fn run(args: CertificateArgs) -> Result<(), Failure> {
    let CertificateArgs {
        from: Some(from),
        name: Some(name),
        into,
        check: false,
    } = args
    else {
        return check(&args.into);
    };
    if name.is_empty() || name.contains('/') {
        return Err(Failure::Usage(format!(
            "{name:?} is not the name of a node"
        )));
    }
    let mut stop = StopSignals::listen()?;
    let mut reported: Option<String> = None;
    loop {
        match copy_if_changed(&from, &name, &into) {
            Ok(is_copied) => {
                if is_copied {
                    note(&format!(
                        "copied the certificate of {name} to {}",
                        into.display()
                    ));
                }
                reported = None;
            }
            // The certificate may be issued later, so this is tried again. Each reason is reported
            // once.
            Err(Failure::Failed(why)) => {
                if reported.as_ref() != Some(&why) {
                    note(&why);
                }
                reported = Some(why);
            }
            Err(other) => return Err(other),
        }
        tokio::select! {
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
            _ = stop.next() => return Ok(()),
        }
    }
}

fn check(into: &Path) -> Result<(), Failure> {
    match BROKER_FILES.iter().find(|file| !into.join(file).exists()) {
        None => Ok(()),
        Some(file) => Err(Failure::Failed(format!(
            "{} does not exist yet",
            into.join(file).display()
        ))),
    }
}

/// Copies the files that differ. Returns whether there were any.
fn copy_if_changed(from: &Path, name: &str, into: &Path) -> Result<bool, Failure> {
    let sources = [
        from.join(CA_FILE),
        from.join(format!("{name}.crt")),
        from.join(format!("{name}.key")),
    ];
    let failed =
        |path: &Path, why: io::Error| Failure::Failed(format!("{}: {why}", path.display()));
    let mut written = false;
    // All files are read before the first is written, because one may be missing while the source
    // directory is being changed.
    let contents = sources
        .iter()
        .map(|source| fs::read(source).map_err(|why| failed(source, why)));
    for (content, target) in contents
        .collect::<Result<Vec<_>, _>>()?
        .into_iter()
        .zip(BROKER_FILES)
    {
        let target = into.join(target);
        if fs::read(&target).is_ok_and(|current| current == content) {
            continue;
        }
        replace(&target, &content).map_err(|why| failed(&target, why))?;
        written = true;
    }
    Ok(written)
}

/// Replaces a file atomically, so that the broker never reads half of it.
fn replace(target: &Path, content: &[u8]) -> io::Result<()> {
    let temporary = target.with_extension("tmp");
    let mut file = fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&temporary)?;
    file.write_all(content)?;
    fs::rename(&temporary, target)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folders() -> (tempfile::TempDir, PathBuf, PathBuf) {
        let root = tempfile::tempdir().expect("a temporary directory");
        let (from, into) = (root.path().join("from"), root.path().join("into"));
        fs::create_dir(&from)
            .and_then(|()| fs::create_dir(&into))
            .expect("directories");
        for (file, content) in [
            (CA_FILE, "ca"),
            ("a-0.crt", "c0"),
            ("a-0.key", "k0"),
            ("a-1.crt", "c1"),
            ("a-1.key", "k1"),
        ] {
            fs::write(from.join(file), content).expect("a file");
        }
        (root, from, into)
    }

    fn files(folder: &Path) -> Vec<(String, String)> {
        let mut files: Vec<_> = fs::read_dir(folder)
            .expect("a directory")
            .map(|entry| {
                let path = entry.expect("an entry").path();
                let name = path
                    .file_name()
                    .expect("a name")
                    .to_string_lossy()
                    .into_owned();
                (name, fs::read_to_string(path).expect("a file"))
            })
            .collect();
        files.sort();
        files
    }

    #[test]
    fn only_the_nodes_own_certificate_is_copied() {
        let (_root, from, into) = folders();
        assert!(check(&into).is_err());
        assert!(copy_if_changed(&from, "a-1", &into).expect("all is there"));
        let expected = [("ca.crt", "ca"), ("tls.crt", "c1"), ("tls.key", "k1")];
        assert_eq!(
            files(&into),
            expected.map(|(name, content)| (name.to_owned(), content.to_owned()))
        );
        assert!(check(&into).is_ok());
        assert!(
            !copy_if_changed(&from, "a-1", &into).expect("all is there"),
            "nothing has changed"
        );
    }

    #[test]
    fn a_new_certificate_is_copied_and_a_missing_key_changes_nothing() {
        let (_root, from, into) = folders();
        copy_if_changed(&from, "a-0", &into).expect("all is there");
        fs::write(from.join("a-0.crt"), "new").expect("a file");
        fs::remove_file(from.join("a-0.key")).expect("a file");
        assert!(copy_if_changed(&from, "a-0", &into).is_err());
        assert_eq!(
            fs::read_to_string(into.join("tls.crt")).expect("a file"),
            "c0",
            "not without its key"
        );
        fs::write(from.join("a-0.key"), "newer").expect("a file");
        assert!(copy_if_changed(&from, "a-0", &into).expect("all is there"));
        assert_eq!(
            fs::read_to_string(into.join("tls.key")).expect("a file"),
            "newer"
        );
    }
}
