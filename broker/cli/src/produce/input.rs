//! The input of `chronik produce`: lines, exported records, or whole files.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use chronik_base::io::text::decode_stream;
use chronik_client::json_record::{ImportedRecord, RecordReader};
use chronik_client::records::MAX_RECORD_BYTES;
use tokio::sync::mpsc;

use crate::args::ZERO_BYTE;

/// The size of the buffer for standard input, and the approximate size of a chunk.
const BUFFER_BYTES: usize = 64 << 10;
/// How many chunks may wait for the producer.
const QUEUED_CHUNKS: usize = 4;

/// The next records, or why the input ends before them. The `line` of a file is its number.
pub(super) type Chunk = Result<Vec<ImportedRecord>, String>;

/// Where records come from.
#[derive(Debug, Clone)]
pub(super) enum Input {
    /// Each line of standard input is a value, or a key and a value.
    Lines {
        key_separator: Option<String>,
        skips_blank: bool,
    },
    /// Standard input has records as `consume` exports them.
    Json,
    /// Each file is a value, byte for byte. `-` is standard input.
    Files(Vec<PathBuf>),
}

impl Input {
    /// What messages call one record of the input.
    pub(super) fn unit(&self) -> &'static str {
        match self {
            Self::Lines { .. } => "line",
            Self::Json => "record",
            Self::Files(_) => "file",
        }
    }

    /// Names the record with this number, from 1.
    pub(super) fn name(&self, number: u64) -> String {
        match self {
            Self::Files(paths) => format!("file {}", paths[number as usize - 1].display()),
            _ => format!("{} {number}", self.unit()),
        }
    }

    /// Finds a misspelt path before anything is written.
    pub(super) fn check(&self) -> Result<(), String> {
        let Self::Files(paths) = self else {
            return Ok(());
        };
        if paths.iter().filter(|path| is_stdin(path)).count() > 1 {
            return Err("--file - is given twice, but standard input can be read only once".into());
        }
        for path in paths.iter().filter(|path| !is_stdin(path)) {
            let metadata = path.metadata().map_err(|why| unreadable(path, &why))?;
            if metadata.is_dir() {
                return Err(unreadable(path, &io::ErrorKind::IsADirectory.into()));
            }
        }
        Ok(())
    }

    /// Reads on a thread of its own, because these reads block.
    pub(super) fn read(self) -> mpsc::Receiver<Chunk> {
        let (sender, receiver) = mpsc::channel(QUEUED_CHUNKS);
        std::thread::spawn(move || {
            // The receiver is gone after a failure, which the command reports.
            let send = |chunk| sender.blocking_send(chunk).is_ok();
            if let Err(why) = self.read_chunks(|records| send(Ok(records))) {
                send(Err(why));
            }
        });
        receiver
    }

    fn read_chunks(self, send: impl Fn(Vec<ImportedRecord>) -> bool) -> Result<(), String> {
        let stdin = || {
            let decoded = decode_stream(io::stdin().lock()).map_err(stdin_error)?;
            Ok::<_, String>(BufReader::with_capacity(BUFFER_BYTES, decoded))
        };
        match self {
            Self::Lines {
                key_separator,
                skips_blank,
            } => read_lines(stdin()?, key_separator.as_deref(), skips_blank, send),
            Self::Json => {
                let mut input = stdin()?;
                // JSON begins with an ASCII character.
                let first = input.fill_buf().map_err(stdin_error)?;
                if first.iter().take(2).any(|byte| *byte == 0) {
                    return Err(format!("the input {ZERO_BYTE}"));
                }
                let mut reader = RecordReader::new(input);
                let next = || {
                    let record = reader.read().map_err(|why| why.to_string())?;
                    Ok(record.map(|record| (record, reader.get_ref().buffer().contains(&b'}'))))
                };
                in_chunks(next, send)
            }
            Self::Files(paths) => {
                let mut files = paths.iter().zip(1..);
                let read = |(path, number): (&PathBuf, u64)| {
                    let value = read_file(path).map_err(|why| unreadable(path, &why))?;
                    Ok((record(number, None, value), false))
                };
                in_chunks(|| files.next().map(read).transpose(), send)
            }
        }
    }
}

/// Sends each record together with those that are already buffered. So a typed line is sent at once,
/// and a file in large batches. `next` returns a record, and whether another one is buffered.
fn in_chunks(
    mut next: impl FnMut() -> Result<Option<(ImportedRecord, bool)>, String>,
    send: impl Fn(Vec<ImportedRecord>) -> bool,
) -> Result<(), String> {
    let (mut chunk, mut bytes) = (Vec::new(), 0);
    loop {
        match next() {
            Ok(Some((record, has_more))) => {
                let headers = record
                    .headers
                    .iter()
                    .flat_map(|it| [Some(&it.0), it.1.as_ref()]);
                let parts = headers.chain([record.key.as_ref(), record.value.as_ref()]);
                bytes += 1 + parts.flatten().map(Bytes::len).sum::<usize>();
                chunk.push(record);
                if has_more && bytes < BUFFER_BYTES {
                    continue;
                }
                bytes = 0;
                if !send(std::mem::take(&mut chunk)) {
                    return Ok(());
                }
            }
            end => {
                send(chunk);
                return end.map(drop);
            }
        }
    }
}

fn record(line: u64, key: Option<Bytes>, value: Bytes) -> ImportedRecord {
    ImportedRecord {
        line,
        topic: None,
        partition: None,
        timestamp_ms: None,
        key,
        value: Some(value),
        headers: Vec::new(),
    }
}

fn read_lines(
    mut input: BufReader<impl Read>,
    key_separator: Option<&str>,
    skips_blank: bool,
    send: impl Fn(Vec<ImportedRecord>) -> bool,
) -> Result<(), String> {
    let mut number = 0;
    let next = || loop {
        number += 1;
        let Some(line) = read_line(&mut input, number)? else {
            return Ok(None);
        };
        if line.contains(&0) && !key_separator.is_some_and(|it| it.contains('\0')) {
            return Err(format!(
                "line {number} {ZERO_BYTE}, or use --file for binary data"
            ));
        }
        let is_blank = line.trim_ascii().is_empty();
        let (key, value) = match split_key(line, key_separator) {
            // A tab that separates a key from a value is no blank line.
            None | Some((None, _)) if skips_blank && is_blank => continue,
            Some(parts) => parts,
            None => {
                let separator = key_separator.unwrap_or_default();
                return Err(format!(
                    "line {number} has no key: {separator:?} (--key-separator) is not in it"
                ));
            }
        };
        let mut buffered = input.buffer();
        if skips_blank {
            buffered = buffered.trim_ascii_start();
        }
        return Ok(Some((
            record(number, key, value),
            buffered.contains(&b'\n'),
        )));
    };
    in_chunks(next, send)
}

/// Reads the line with this number. It may end as on Windows, and the last one needs no line end.
fn read_line(input: &mut impl BufRead, number: u64) -> Result<Option<Bytes>, String> {
    let mut line = Vec::new();
    let mut limited = input.take(MAX_RECORD_BYTES as u64 + 1);
    if limited.read_until(b'\n', &mut line).map_err(stdin_error)? == 0 {
        return Ok(None);
    }
    let is_too_large = line.len() > MAX_RECORD_BYTES;
    let has_end = line.pop_if(|last| *last == b'\n').is_some();
    line.pop_if(|last| *last == b'\r');
    // Between lines that end with a newline it is data, as in the output of a progress bar.
    if (number == 1 || !has_end) && line.contains(&b'\r') && !line.contains(&0) {
        return Err(format!(
            "line {number} has a carriage return (CR) inside, which may be a line end or data; convert line ends with tr '\\r' '\\n', or use --file or --input json to keep it"
        ));
    }
    if is_too_large {
        return Err(format!("line {number}: {}", too_large()));
    }
    Ok(Some(line.into()))
}

/// Returns the key and the value of a line, or `None` if the separator is not in it. Without a
/// separator, lines have no key.
fn split_key(line: Bytes, separator: Option<&str>) -> Option<(Option<Bytes>, Bytes)> {
    let separator = separator.unwrap_or_default().as_bytes();
    if separator.is_empty() {
        return Some((None, line));
    }
    let at = line
        .windows(separator.len())
        .position(|window| window == separator)?;
    let value = line.slice(at + separator.len()..);
    Some((Some(line.slice(..at)), value))
}

fn read_file(path: &Path) -> io::Result<Bytes> {
    let file: Box<dyn Read> = if is_stdin(path) {
        Box::new(io::stdin().lock())
    } else {
        Box::new(File::open(path)?)
    };
    let mut value = Vec::new();
    if file
        .take(MAX_RECORD_BYTES as u64 + 1)
        .read_to_end(&mut value)?
        > MAX_RECORD_BYTES
    {
        return Err(io::Error::other(too_large()));
    }
    Ok(value.into())
}

fn is_stdin(path: &Path) -> bool {
    path == Path::new("-")
}

fn too_large() -> String {
    format!("it has more than {MAX_RECORD_BYTES} bytes, the size of the largest record")
}

fn unreadable(path: &Path, why: &io::Error) -> String {
    format!("can't read {}: {why}", path.display())
}

fn stdin_error(why: io::Error) -> String {
    format!("can't read standard input: {why}")
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[test]
    fn lines_that_end_with_a_carriage_return_and_utf_16_without_a_mark_are_refused() {
        for (text, cause) in [
            ("a\rb\r", "line 1 has a carriage return"),
            ("a\rb\r\n", "line 1 has a carriage return"),
            ("a\nb\rc", "line 2 has a carriage return"),
            ("a\0\n\0b\0\n\0", "line 1 has a zero byte"),
            ("\0a\0\n", "line 1 has a zero byte"),
        ] {
            let error = chunks(text, None, false).expect_err(text);
            assert!(error.starts_with(cause), "{error}");
        }
        assert_eq!(chunks("k\0v\n", Some("\0"), false).unwrap().concat(), [1]);
    }

    #[test]
    fn lines_may_end_as_on_windows_and_the_last_needs_no_newline() {
        let mut input = BufReader::with_capacity(8, &b"a\nb\r\nccc\n\r\n\nc\rr\nlast\r"[..]);
        let lines = (1..).map_while(|number| read_line(&mut input, number).unwrap());
        let expected = ["a", "b", "ccc", "", "", "c\rr", "last"];
        assert_eq!(lines.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn buffered_records_are_sent_together_and_before_an_error() {
        let read = |line, has_more| Ok(Some((record(line, None, Bytes::new()), has_more)));
        let mut input = [
            read(1, true),
            read(2, false),
            read(3, true),
            Err("bad".into()),
        ]
        .into_iter();
        let chunks = RefCell::new(Vec::new());
        let send = |chunk: Vec<ImportedRecord>| {
            chunks.borrow_mut().push(chunk.len());
            true
        };
        assert_eq!(in_chunks(|| input.next().unwrap(), send), Err("bad".into()));
        assert_eq!(chunks.into_inner(), [2, 1]);
    }

    /// The numbers of the lines in each chunk.
    fn chunks(text: &str, separator: Option<&str>, skips: bool) -> Result<Vec<Vec<u64>>, String> {
        let chunks = RefCell::new(Vec::new());
        let send = |chunk: Vec<ImportedRecord>| {
            chunks
                .borrow_mut()
                .push(chunk.iter().map(|it| it.line).collect());
            true
        };
        read_lines(BufReader::new(text.as_bytes()), separator, skips, send)?;
        Ok(chunks.into_inner())
    }

    #[test]
    fn blank_lines_can_be_skipped_and_hold_back_no_record() {
        let text = "\na:1\n \t\r\nb:2\n\n \n";
        for separator in [None, Some(":")] {
            // The empty chunk is sent at the end of the input.
            assert_eq!(chunks(text, separator, true), Ok(vec![vec![2, 4], vec![]]));
        }
        assert_eq!(
            chunks(text, None, false).unwrap().concat(),
            [1, 2, 3, 4, 5, 6]
        );
        assert!(chunks(text, Some(":"), false).is_err());
        assert_eq!(chunks("\n\t\n", Some("\t"), true).unwrap().concat(), [2]);
    }

    #[test]
    fn a_line_without_an_end_does_not_fill_the_memory() {
        let error = read_line(&mut BufReader::new(io::repeat(b'a')), 7).unwrap_err();
        assert!(error.starts_with("line 7: it has more than"), "{error}");
    }

    #[test]
    fn a_line_splits_at_its_first_separator() {
        let split = |line: &'static str, separator| {
            split_key(Bytes::from_static(line.as_bytes()), separator)
        };
        let record = |key: Option<&'static str>, value: &'static str| {
            Some((key.map(Bytes::from), Bytes::from(value)))
        };
        assert_eq!(split("k:v:w", Some(":")), record(Some("k"), "v:w"));
        assert_eq!(split("k=>v", Some("=>")), record(Some("k"), "v"));
        assert_eq!(split("no key", Some(":")), None);
        assert_eq!(split("k:v", None), record(None, "k:v"));
        assert_eq!(split(":", Some(":")), record(Some(""), ""));
    }
}
