//! Reads a new password from a file, from standard input, or at a prompt that does not show it.

use std::io::{self, IsTerminal as _, Read, Write as _};
use std::path::Path;

use chronik_base::io::text::decode_text;
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};

use crate::Failure;
use crate::args::ZERO_BYTE;

/// The longest input, in bytes. A terminal's line is not longer.
const MAX_BYTES: usize = 4096;

pub(super) fn read(user: &str, file: Option<&Path>) -> Result<String, Failure> {
    let (source, password) = match file {
        Some(path) => match std::fs::File::open(path) {
            Ok(file) => (
                format!("--password-file {}", path.display()),
                saved_line(file),
            ),
            // What was given may be the password itself.
            Err(why) => ("the file in --password-file".to_owned(), Err(why)),
        },
        None if io::stdin().is_terminal() => ("the terminal".to_owned(), ask_twice(user)),
        None => ("standard input".to_owned(), saved_line(io::stdin())),
    };
    password.map_err(|why| Failure::Usage(format!("no password from {source}: {why}")))
}

/// A password from a file or a pipe. An editor does not show blanks at its ends, so they may be there by accident.
fn saved_line(input: impl Read) -> io::Result<String> {
    let password = only_line(input)?;
    if password.trim() != password {
        return Err(io::Error::other(
            "it begins or ends with white space; remove that, or type the password at the prompt if it belongs to it",
        ));
    }
    Ok(password)
}

/// The input without the end of its line. Blanks belong to the password.
fn only_line(input: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    input.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > MAX_BYTES {
        return Err(io::Error::other(format!(
            "it has more than {MAX_BYTES} bytes"
        )));
    }
    match decode_text(&bytes)?.trim_end_matches(['\r', '\n']) {
        "" => Err(io::Error::other("it is empty")),
        text if text.contains('\0') => Err(io::Error::other(format!("it {ZERO_BYTE}"))),
        text if text.contains(['\r', '\n']) => Err(io::Error::other("it must be one line of text")),
        text => Ok(text.to_owned()),
    }
}

fn ask_twice(user: &str) -> io::Result<String> {
    let password = ask(&format!("Password for {user}: "))?;
    if password != ask("Repeat it: ")? {
        return Err(io::Error::other("the two entries differ"));
    }
    Ok(password)
}

fn ask(prompt: &str) -> io::Result<String> {
    let terminal = io::stdin();
    let normal = tcgetattr(&terminal)?;
    let mut hidden = normal.clone();
    // Ctrl-C ends the line instead of the process, which would leave the terminal without echo.
    let interrupt = normal.special_codes[SpecialCodeIndex::VINTR];
    hidden
        .local_modes
        .remove(LocalModes::ECHO | LocalModes::ISIG);
    hidden.local_modes.insert(LocalModes::ICANON);
    hidden.special_codes[SpecialCodeIndex::VEOL] = interrupt;
    tcsetattr(&terminal, OptionalActions::Flush, &hidden)?;
    let mut line = [0; MAX_BYTES];
    let length = write!(io::stderr(), "{prompt}").and_then(|()| terminal.lock().read(&mut line));
    tcsetattr(&terminal, OptionalActions::Now, &normal)?;
    writeln!(io::stderr())?;
    match &line[..length?] {
        [.., last] if *last == interrupt => Err(io::Error::other("interrupted")),
        line => only_line(line),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_saved_password_has_no_white_space_at_its_ends() {
        assert_eq!(saved_line("p ä\r\n".as_bytes()).unwrap(), "p ä");
        for text in ["p \n", "p\t", " p\n", "p\u{a0}\r\n"] {
            let error = saved_line(text.as_bytes()).expect_err(text);
            assert!(error.to_string().contains("white space"), "{error}");
        }
    }

    #[test]
    fn a_password_is_one_line_however_it_was_saved() {
        for text in [" p ä", " p ä\n", "\u{feff} p ä\r\n", " p ä\n\n"] {
            assert_eq!(only_line(text.as_bytes()).unwrap(), " p ä", "{text:?}");
        }
        for text in ["", "\r\n", "a\nb", "a\0", &"x".repeat(MAX_BYTES + 1)] {
            assert!(only_line(text.as_bytes()).is_err(), "{text:?}");
        }
    }
}
