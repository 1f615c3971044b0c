//! Text files that people write, such as settings and plans. Editors and shells, mostly those of
//! Windows, save them with a byte-order mark or in UTF-16.

use std::io::{self, BufRead, Read};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};
use encoding_rs_io::DecodeReaderBytesBuilder;

/// Reads a text file.
pub fn read_text_file(path: &Path) -> io::Result<String> {
    decode_text(&std::fs::read(path)?)
}

/// Decodes the content of a text file by its byte-order mark. Without one it must be UTF-8. An error
/// names the line.
pub fn decode_text(bytes: &[u8]) -> io::Result<String> {
    let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidData, why);
    match Encoding::for_bom(bytes) {
        Some((encoding, _)) if encoding != UTF_8 => {
            let (text, has_errors) = encoding.decode_with_bom_removal(bytes);
            if has_errors {
                return Err(invalid(format!(
                    "the text is not valid {}",
                    encoding.name()
                )));
            }
            Ok(text.into_owned())
        }
        mark => {
            let text = &bytes[mark.map_or(0, |(_, mark_len)| mark_len)..];
            match std::str::from_utf8(text) {
                Ok(text) => Ok(text.to_owned()),
                Err(error) => {
                    let before = text[..error.valid_up_to()].split(|byte| *byte == b'\n');
                    let line = before.count();
                    Err(invalid(format!("line {line} is not UTF-8")))
                }
            }
        }
    }
}

/// Removes a byte-order mark, and converts UTF-16 to UTF-8. All other input stays as it is, byte by
/// byte.
pub fn decode_stream(mut input: impl BufRead + 'static) -> io::Result<Box<dyn Read>> {
    // The decoder waits for three bytes. That would delay a line that is typed, so it is only used
    // if the first byte can begin a mark.
    match input.fill_buf()?.first() {
        Some(0xef | 0xfe | 0xff) => Ok(Box::new(
            DecodeReaderBytesBuilder::new()
                .utf8_passthru(true)
                .strip_bom(true)
                .build(input),
        )),
        _ => Ok(Box::new(input)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `text` in UTF-16 with a byte-order mark.
    fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        std::iter::once(0xfeff)
            .chain(text.encode_utf16())
            .flat_map(to_bytes)
            .collect()
    }

    #[test]
    fn text_is_read_in_every_form_in_which_editors_save_it() {
        let text = "a: ü\r\nb: 😀\r\n";
        for saved in [
            text.as_bytes().to_vec(),
            [b"\xef\xbb\xbf", text.as_bytes()].concat(),
            utf16(text, u16::to_le_bytes),
            utf16(text, u16::to_be_bytes),
        ] {
            assert_eq!(decode_text(&saved).expect("it is text"), text);
            let mut streamed = String::new();
            let mut decoded = decode_stream(io::Cursor::new(saved)).expect("memory is readable");
            decoded.read_to_string(&mut streamed).expect("it is UTF-8");
            assert_eq!(streamed, text);
        }
    }

    #[test]
    fn an_error_names_the_line() {
        let error = decode_text(b"a\nb\nf\xfcr\n").expect_err("it is Latin-1");
        assert_eq!(error.to_string(), "line 3 is not UTF-8");
        assert!(
            decode_text(b"\xff\xfe\x00\xd8").is_err(),
            "half a character"
        );
    }

    #[test]
    fn bytes_that_are_no_text_pass_unchanged() {
        for bytes in [&b"\x00\xff\xfe"[..], b"\xef\xff\x00", b"\xfc", b""] {
            let mut passed = Vec::new();
            let mut stream = decode_stream(io::Cursor::new(bytes)).expect("memory is readable");
            stream.read_to_end(&mut passed).expect("it is readable");
            assert_eq!(passed, bytes);
        }
    }
}
