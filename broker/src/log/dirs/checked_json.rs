//! Small JSON files that a node can't do without. Each has a checksum, and a copy beside it.
//!
//! The checksum is the last field of the object, and covers all bytes before it. Earlier releases
//! ignore the field and the copy. After a rollback they write the file without the field, and leave
//! the copy as it was.

use std::io;
use std::path::{Path, PathBuf};

use chronik_base::io::disk::{Disk, is_full_error, remove_if_there, replace_file};
use crc_fast::CrcAlgorithm;
use rustix::io::Errno;

use crate::log::files::read_small;

/// What was found at a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JsonContents {
    Missing,
    /// With the reason.
    Damaged(String),
    /// JSON without a checksum, from an earlier release.
    Unchecked(Vec<u8>),
    Intact(Vec<u8>),
}

/// A file and its copy.
pub struct CheckedJson {
    path: PathBuf,
    pub file: JsonContents,
    pub copy: JsonContents,
}

impl CheckedJson {
    /// A file that the disk can't read is damaged. Other errors are returned.
    pub fn read(disk: &dyn Disk, path: &Path) -> io::Result<Self> {
        let (mut file, copy) = (read_one(disk, path)?, read_one(disk, &copy_path(path))?);
        if let (JsonContents::Unchecked(bytes), JsonContents::Intact(sealed)) = (&file, &copy)
            && has_checksum_field_of(bytes, sealed)
        {
            file = JsonContents::Damaged("the name of its checksum has changed".to_owned());
        }
        Ok(Self {
            path: path.to_owned(),
            file,
            copy,
        })
    }

    /// Adds the checksum to a JSON object that has fields.
    pub fn seal(json: &[u8]) -> Vec<u8> {
        let fields = json.strip_suffix(b"}").expect("it is an object");
        let fields = fields.trim_ascii_end();
        [fields, checksum_field(fields).as_bytes()].concat()
    }

    /// Replaces the file and then its copy, each atomically and durably.
    pub fn write(disk: &dyn Disk, path: &Path, sealed: &[u8]) -> io::Result<()> {
        replace(disk, path, sealed)?;
        replace(disk, &copy_path(path), sealed)
    }

    /// Replaces those of the two that differ from `sealed`. On a full disk the next start does that.
    pub fn repair(&self, disk: &dyn Disk, sealed: &[u8]) -> io::Result<()> {
        if let Some(finding) = self.finding() {
            tracing::warn!("{finding}; writing it again");
        }
        let copy_path = copy_path(&self.path);
        let intact = JsonContents::Intact(sealed.to_vec());
        let mut files = [(&self.file, &self.path), (&self.copy, &copy_path)].into_iter();
        let written = files.try_for_each(|(found, path)| {
            if *found == intact {
                return Ok(());
            }
            replace(disk, path, sealed)
        });
        match written {
            Err(error) if is_full_error(&error) => {
                tracing::warn!(path = %self.path.display(), %error, "could not write a file or its copy again");
                let has_file = matches!(
                    self.file,
                    JsonContents::Unchecked(_) | JsonContents::Intact(_)
                );
                if has_file && self.copy != intact {
                    // It is outdated, and must never replace the file.
                    remove_if_there(disk, &copy_path)?;
                    sync_parent(disk, &copy_path)?;
                }
                Ok(())
            }
            written => written,
        }
    }

    /// What is wrong with the two, in one line.
    pub fn finding(&self) -> Option<String> {
        let copy_path = copy_path(&self.path);
        let (path, copy) = (self.path.display(), copy_path.display());
        match (&self.file, &self.copy) {
            (JsonContents::Damaged(why), _) => Some(format!("{path} is damaged: {why}")),
            (_, JsonContents::Damaged(why)) => Some(format!("{copy} is damaged: {why}")),
            (JsonContents::Missing, JsonContents::Intact(_)) => Some(format!("{path} is missing")),
            (JsonContents::Intact(_), JsonContents::Missing) => Some(format!("{copy} is missing")),
            (JsonContents::Intact(_), _) if self.file != self.copy => {
                Some(format!("{path} differs from its copy"))
            }
            _ => None,
        }
    }
}

fn copy_path(path: &Path) -> PathBuf {
    with_suffix(path, ".copy")
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// The end of a file. Its length is always the same.
fn checksum_field(fields: &[u8]) -> String {
    let checksum = crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, fields);
    format!(",\n  \"checksum\": \"{checksum:08x}\"\n}}\n")
}

/// Whether a file ends with a checksum like its copy, apart from a few bytes. That of an earlier release
/// has none.
fn has_checksum_field_of(file: &[u8], sealed: &[u8]) -> bool {
    let field_bytes = checksum_field(b"").len();
    let pairs = file.iter().rev().zip(sealed.iter().rev()).take(field_bytes);
    file.len() == sealed.len() && pairs.filter(|(one, other)| one != other).count() <= 4
}

fn read_one(disk: &dyn Disk, path: &Path) -> io::Result<JsonContents> {
    let bytes = match read_small(disk, path, u64::MAX) {
        Ok(Some(bytes)) => bytes,
        Ok(None) => return Ok(JsonContents::Missing),
        Err(error) if Errno::from_io_error(&error) == Some(Errno::IO) => {
            return Ok(JsonContents::Damaged(error.to_string()));
        }
        Err(error) => return Err(error),
    };
    let (fields, end) = bytes.split_at(bytes.len().saturating_sub(checksum_field(b"").len()));
    if end == checksum_field(fields).as_bytes() {
        return Ok(JsonContents::Intact(bytes));
    }
    Ok(match serde_json::from_slice::<serde_json::Value>(&bytes) {
        Ok(json) if json.get("checksum").is_none() => JsonContents::Unchecked(bytes),
        Ok(_) => JsonContents::Damaged("its checksum does not match".to_owned()),
        Err(error) => JsonContents::Damaged(error.to_string()),
    })
}

fn replace(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace_file(disk, path, &with_suffix(path, ".tmp"), &[bytes])
}

fn sync_parent(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    disk.sync_dir(path.parent().unwrap_or(Path::new(".")))
}

#[cfg(test)]
mod tests {
    use chronik_base::io::disk::sim::{Damage, SimDisk};

    use super::*;

    #[test]
    fn damage_to_the_name_of_the_checksum_does_not_hide_other_damage() {
        let (disk, path) = (SimDisk::new(), Path::new("/node.json"));
        let sealed = CheckedJson::seal(br#"{"id": "a"}"#);
        CheckedJson::write(&disk, path, &sealed).expect("no faults");
        for letter in *b"ak" {
            let at = sealed.iter().position(|it| *it == letter).expect("there");
            let flip = Damage::FlipBit(at as u64 * 8 + 1);
            disk.damage(path, &flip).expect("it exists");
        }
        let found = CheckedJson::read(&disk, path).expect("no faults");
        assert!(matches!(found.file, JsonContents::Damaged(_)));
    }
}
