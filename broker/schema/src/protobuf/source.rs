//! Reads one file, from its text or its descriptor. The parsers are recursive and have no budget, so a
//! scan of the input goes first.

use base64::Engine;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::{FileDescriptorProto, SourceCodeInfo};
use prost_reflect::{DescriptorPool, Kind, MessageDescriptor, ReflectMessage};

use super::wire::Wire;
use crate::error::{Error, Result, shorten};
use crate::json::BASE64;
use crate::limits::{Budget, MAX_NAME_BYTES, check_size};

/// Of brackets, and of the parts of a name. `protoc` has about the same limit.
const MAX_NESTING: usize = 32;
/// The memory of a declaration in the libraries. The budget has room for about 32,000.
const DECLARATION_STEPS: usize = 128;
/// Errors of larger files get no line number, which takes quadratic time to find.
const MAX_LOCATED_BYTES: usize = 32 << 10;
/// The fields `name` and `source_code_info` of `FileDescriptorProto`.
const FILE_NAME: u32 = 1;
const FILE_LOCATIONS: u32 = 9;

pub(super) struct Source {
    pub(super) file: FileDescriptorProto,
    /// If it came as a descriptor. `file` lacks the custom options of one.
    encoded: Option<Vec<u8>>,
    locations: Option<SourceCodeInfo>,
    /// Whether its text names an option of `confluent/meta.proto`.
    pub(super) has_meta_options: bool,
}

impl Source {
    pub(super) fn read(name: &str, text: &str, budget: &mut Budget) -> Result<Self> {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        if text.trim().is_empty() {
            return Err(Error::invalid("the schema is empty"));
        }
        let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=\r\n".contains(&byte);
        if text.trim().bytes().all(is_base64) && !text.starts_with("//") {
            return Self::from_descriptor(name, &text.trim().replace(['\r', '\n'], ""), budget);
        }
        let text = scan_text(text, budget)?;
        let mut file = protox_parse::parse(name, &text).map_err(|error| {
            let start = error.span().map(|span| span.start);
            let line = start.map(|start| line_at(&text, start));
            let is_at_string = start
                .and_then(|start| text.get(start..))
                .is_some_and(|rest| rest.starts_with(['"', '\'']));
            // The parser has the wrong message for this.
            if is_at_string && error.to_string() == "invalid group name" {
                let cause = "the path of an import must be relative, without `.`, `..` and `\\`";
                return from_library(&Error::invalid(cause), line);
            }
            from_library(&error, line)
        })?;
        let locations = file.source_code_info.take();
        let kinds = ["file", "message", "field", "enum", "enum_value"];
        Ok(Self {
            has_meta_options: kinds
                .iter()
                .any(|kind| text.contains(&format!("confluent.{kind}_meta"))),
            file,
            encoded: None,
            locations: locations.filter(|_| text.len() <= MAX_LOCATED_BYTES),
        })
    }

    fn from_descriptor(name: &str, base64: &str, budget: &mut Budget) -> Result<Self> {
        let invalid = |cause: String| {
            Error::invalid(format!(
                "neither the text of a schema nor a descriptor in base64: {cause}"
            ))
        };
        let bytes = BASE64.decode(base64).map_err(|e| invalid(e.to_string()))?;
        let mut encoded = Vec::new();
        Wire::Bytes(name.as_bytes()).write_field(FILE_NAME, &mut encoded);
        let mut input = &bytes[..];
        while !input.is_empty() {
            let (number, value) = Wire::read_field(&mut input).map_err(|e| invalid(e.cause))?;
            if number != FILE_NAME && number != FILE_LOCATIONS {
                value.write_field(number, &mut encoded);
            }
        }
        let kind = FileDescriptorProto::default().descriptor();
        scan_descriptor(&kind, &encoded, 0, budget)?;
        Ok(Self {
            file: FileDescriptorProto::decode(&*encoded).map_err(|e| invalid(e.to_string()))?,
            encoded: Some(encoded),
            locations: None,
            has_meta_options: false,
        })
    }

    /// The pool must have the file's imports.
    pub(super) fn add_to(mut self, pool: &mut DescriptorPool) -> Result<()> {
        let mut result = match &self.encoded {
            Some(encoded) => pool.decode_file_descriptor_proto(&encoded[..]),
            None => pool.add_file_descriptor_proto(self.file.clone()),
        };
        if result.is_err() && self.locations.is_some() {
            self.file.source_code_info = self.locations;
            result = pool.add_file_descriptor_proto(self.file);
        }
        result.map_err(|error| from_library(&error, error.line().map(|line| line + 1)))
    }
}

fn from_library(error: &dyn std::error::Error, line: Option<usize>) -> Error {
    let place = line.map_or_default(|line| format!("line {line}: "));
    let detail = error.source().map_or_default(|e| format!(": {e}"));
    Error::invalid(shorten(&format!("{place}{error}{detail}"), 1000))
}

fn line_at(text: &str, offset: usize) -> usize {
    text[..text.floor_char_boundary(offset)].split('\n').count()
}

fn too_deep() -> Error {
    Error::limit(format!("nested more than {MAX_NESTING} levels deep"))
}

/// Checks the limits, and returns the same lines without comments and without long tokens. Unless it is
/// optimised, the parser's lexer needs a frame of the stack for each character of a token.
fn scan_text(text: &str, budget: &mut Budget) -> Result<String> {
    let mut clean = String::with_capacity(text.len());
    // Each kind of bracket has its count, so that one can't close another.
    let (mut braces, mut angles, mut dots) = (0_usize, 0_usize, 0);
    let (mut previous, mut in_extension_range) = ("", false);
    let mut rest = text;
    while !rest.is_empty() {
        let Some(length) = token_length(rest) else {
            let line = line_at(text, text.len() - rest.len());
            let cause = format!("line {line}: a string or a comment does not end");
            return Err(Error::invalid(cause));
        };
        let token;
        (token, rest) = rest.split_at(length);
        let is_comment = token.starts_with("//") || token.starts_with("/*");
        if is_comment || token.starts_with(['#', ' ', '\t', '\r', '\n', '\u{b}', '\u{c}']) {
            clean.extend((!clean.ends_with(' ')).then_some(' '));
            clean.extend(token.matches('\n'));
            continue;
        }
        if token.starts_with(['"', '\'']) {
            push_in_pieces(token, &mut clean);
        } else {
            check_size("a word", token.len(), MAX_NAME_BYTES)?;
            if begins_number(token) && !is_number(token) {
                let line = line_at(&clean, clean.len());
                return Err(Error::invalid(format!(
                    "line {line}: `{token}` is not a number"
                )));
            }
            clean.push_str(token);
        }
        match token {
            "{" => braces += 1,
            "}" => braces = braces.saturating_sub(1),
            "<" => angles += 1,
            ">" => angles = angles.saturating_sub(1),
            "." => dots += 1,
            "edition" if previous.is_empty() => return Err(unsupported_syntax()),
            // The parser would copy them for each range.
            "[" if in_extension_range => return Err(unsupported_range_options()),
            _ => {}
        }
        if matches!(token, "{" | "<" | ";" | ",") {
            budget.spend(DECLARATION_STEPS)?;
        }
        if matches!(token, "{" | ";" | "," | "=" | ":") {
            dots = 0;
        }
        if braces + angles > MAX_NESTING || dots > MAX_NESTING {
            return Err(too_deep());
        }
        in_extension_range &= token != ";";
        in_extension_range |= previous == "extensions" && token.as_bytes()[0].is_ascii_digit();
        previous = token;
    }
    Ok(clean)
}

/// Writes a string literal as several short ones, which the parser joins.
fn push_in_pieces(literal: &str, out: &mut String) {
    const LONGEST_ESCAPE: usize = r"\U0010ffff".len();
    let quote = &literal[..1];
    let (mut piece_start, mut escape_start) = (0, 0);
    for (index, character) in literal.char_indices() {
        let begins_escape = character == '\\' && (escape_start == 0 || index > escape_start + 1);
        let is_between = begins_escape || index >= escape_start + LONGEST_ESCAPE;
        if is_between && index >= piece_start + MAX_NAME_BYTES {
            out.extend([quote, " ", quote]);
            piece_start = index;
        }
        escape_start = if begins_escape { index } else { escape_start };
        out.push(character);
    }
}

pub(super) fn unsupported_syntax() -> Error {
    Error::unsupported("only proto2 and proto3 are supported, not editions")
}

pub(super) fn unsupported_range_options() -> Error {
    Error::unsupported("options of extension ranges are not supported")
}

/// The length of the comment, string, number, word or other character at the start, if it ends.
fn token_length(text: &str) -> Option<usize> {
    let first = text.chars().next()?;
    if text.starts_with("//") || first == '#' {
        return Some(text.find('\n').unwrap_or(text.len()));
    }
    if let Some(comment) = text.strip_prefix("/*") {
        return Some(comment.find("*/")? + 4);
    }
    if first == '"' || first == '\'' {
        let mut is_escaped = false;
        for (index, character) in text.char_indices().skip(1).take_while(|c| c.1 != '\n') {
            if character == first && !is_escaped {
                return Some(index + 1);
            }
            is_escaped = character == '\\' && !is_escaped;
        }
        return None;
    }
    if begins_number(text) {
        let bytes = text.as_bytes();
        let continues = |pair: &&[u8]| {
            matches!(pair, [_, b'.'] | [b'e' | b'E', b'+' | b'-'])
                || pair[1].is_ascii_alphanumeric()
        };
        return Some(1 + bytes.windows(2).take_while(continues).count());
    }
    let is_in_word = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    let word = text.bytes().take_while(is_in_word).count();
    Some(word.max(first.len_utf8()))
}

fn begins_number(text: &str) -> bool {
    matches!(text.as_bytes(), [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..])
}

/// The parser's lexer fails an assertion on some others, such as `089`.
fn is_number(token: &str) -> bool {
    let has_digits = |digits: &str, radix| digits.chars().all(|c| c.is_digit(radix));
    if let Some(hex) = token.strip_prefix("0x").or(token.strip_prefix("0X")) {
        return !hex.is_empty() && has_digits(hex, 16);
    }
    let number = token.strip_suffix(['f', 'F']).unwrap_or(token);
    if number.len() > 1 && number.starts_with('0') && has_digits(number, 10) {
        return has_digits(token, 8);
    }
    number.parse::<f64>().is_ok()
}

/// Checks the limits of an encoded part of a descriptor.
fn scan_descriptor(
    kind: &MessageDescriptor,
    mut input: &[u8],
    depth: usize,
    budget: &mut Budget,
) -> Result<()> {
    if depth > MAX_NESTING + 2 {
        return Err(too_deep());
    }
    if kind.name() == "UninterpretedOption" {
        return Err(Error::invalid("the descriptor has uninterpreted options"));
    }
    let is_options = kind.name().ends_with("Options");
    budget.spend(if is_options {
        4 * input.len()
    } else {
        DECLARATION_STEPS
    })?;
    while !input.is_empty() {
        budget.spend(1)?;
        let (number, value) = Wire::read_field(&mut input)?;
        let field = kind.get_field(number).map(|field| field.kind());
        if let (Some(Kind::Message(inner)), Wire::Bytes(bytes)) = (field, value) {
            scan_descriptor(&inner, bytes, depth + 1, budget)?;
        }
    }
    Ok(())
}
