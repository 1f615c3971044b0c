//! Checks that the modules of the broker's crates form layers. A module may only use modules below
//! it, so there are no cyclic dependencies, and a reader can start at the top or at the bottom.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// All modules, from the process at the top to the disk at the bottom, each with the
/// modules that it may use. Tests may use any module.
const LAYERS: &[(&str, &str)] = &[
    (
        "cli",
        "server node admin registry schema mirror client remote config datadir logging log wal metadata security protocol record io ids timeouts",
    ),
    (
        "server",
        "http node console_backend console registry kafka client remote config datadir logging raft wal metadata security io",
    ),
    (
        "http",
        "node latest_offsets kafka mirror coordinator admin clock client remote logging stream raft log wal metadata security deletion limit io ids",
    ),
    (
        "node",
        "console_backend registry kafka mirror coordinator admin clock remote config datadir stream raft log wal metadata protocol io ids timeouts",
    ),
    (
        "console_backend",
        "latest_offsets admin console registry kafka mirror coordinator client config stream raft log metadata security record io ids",
    ),
    ("latest_offsets", "kafka client metadata io ids"),
    // It can't bypass authorization, because it reaches the cluster only as a client.
    ("console", "client schema security protocol record io ids"),
    (
        "registry",
        "schema coordinator stream log metadata security record io ids",
    ),
    (
        "kafka",
        "schema coordinator remote config stream log wal metadata security protocol record limit io ids timeouts",
    ),
    (
        "mirror",
        "coordinator client config stream log metadata security protocol record io ids",
    ),
    (
        "admin",
        "clock coordinator remote config stream raft log metadata security io ids timeouts",
    ),
    ("clock", "metadata io ids"),
    (
        "coordinator",
        "config stream log metadata protocol record deletion limit io ids",
    ),
    ("client", "schema security protocol record io ids"),
    ("schema", ""),
    (
        "remote",
        "config stream log metadata record deletion io ids",
    ),
    (
        "config",
        "stream log wal metadata security record io ids timeouts",
    ),
    ("datadir", "raft log wal io ids"),
    ("logging", "io"),
    ("stream", "log wal metadata record io ids timeouts"),
    ("raft", "metadata io ids timeouts"),
    ("log", "wal record deletion limit io ids"),
    ("wal", "io"),
    ("metadata", "security ids timeouts"),
    ("limit", "security io"),
    ("security", ""),
    ("protocol", "record io ids"),
    ("record", "ids"),
    ("io", "timeouts"),
    ("deletion", ""),
    ("ids", ""),
    ("timeouts", ""),
];

/// The crates whose top-level modules are rows of [`LAYERS`], each with its directory in `broker`.
const CRATES_OF_MODULES: [(&str, &str); 3] = [
    ("chronik_base", "base"),
    ("chronik_core", "."),
    ("chronik_server", "server"),
];

/// The crates that are one row of [`LAYERS`] each. `kafka` is `chronik_kafka`, in `broker/kafka`.
const MODULE_CRATES: [&str; 11] = [
    "cli",
    "client",
    "config",
    "console",
    "coordinator",
    "kafka",
    "mirror",
    "protocol",
    "registry",
    "remote",
    "schema",
];

/// The modules of the metadata plane. They must not use modules that handle messages.
const METADATA_PLANE: [&str; 6] = ["raft", "metadata", "security", "io", "ids", "timeouts"];

/// External crates with Kafka's message format.
const MESSAGE_CRATES: [&str; 2] = ["kafka_wire", "rdkafka"];

const TEST_ATTRIBUTES: [&str; 2] = ["#[cfg(test)]", r#"#[cfg(any(test, feature = "testing"))]"#];

/// Returns the modules that a module may use.
fn allowed_uses(module: &str) -> BTreeSet<&'static str> {
    let row = LAYERS.iter().find(|(name, _)| *name == module);
    let (_, allowed) = row.unwrap_or_else(|| {
        panic!("`{module}` is missing in LAYERS in broker/server/src/layers.rs: add it above all modules that it uses")
    });
    allowed.split_whitespace().collect()
}

/// A source file.
struct SourceFile {
    path: PathBuf,
    /// The text without tests and comments.
    code: String,
    /// The number of modules on the path from the crate's root: 1 for a top-level module.
    depth: usize,
}

/// Reads the file of a module and, recursively, those of its child modules, which are in the directory
/// `dir`.
fn read_module(path: PathBuf, dir: &Path, depth: usize, sources: &mut Vec<SourceFile>) {
    let text = std::fs::read_to_string(&path).expect("the sources are readable");
    let code = without_tests(&text);
    for name in declared_modules(&code) {
        let (file, folder) = (dir.join(format!("{name}.rs")), dir.join(name));
        let path = if file.exists() {
            file
        } else {
            folder.join("mod.rs")
        };
        read_module(path, &folder, depth + 1, sources);
    }
    sources.push(SourceFile { path, code, depth });
}

/// Reads the sources of the crate in this directory of `broker`, and returns them with its `src`.
fn read_crate(directory: &str) -> (PathBuf, Vec<SourceFile>) {
    let broker = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let root = broker.join(directory).join("src");
    let mut sources = Vec::new();
    read_module(root.join("lib.rs"), &root, 0, &mut sources);
    (root, sources)
}

/// Reads the sources of each row of [`LAYERS`].
fn modules() -> BTreeMap<String, Vec<SourceFile>> {
    let mut modules: BTreeMap<String, Vec<SourceFile>> = MODULE_CRATES
        .into_iter()
        .map(|name| (name.to_owned(), read_crate(name).1))
        .collect();
    for (_, directory) in CRATES_OF_MODULES {
        modules.extend(top_level_modules(directory));
    }
    modules
}

/// Reads the sources of each top-level module of the crate in this directory of `broker`.
fn top_level_modules(directory: &str) -> BTreeMap<String, Vec<SourceFile>> {
    let mut modules: BTreeMap<String, Vec<SourceFile>> = BTreeMap::new();
    let (root, sources) = read_crate(directory);
    for source in sources.into_iter().filter(|source| source.depth > 0) {
        let below = source
            .path
            .strip_prefix(&root)
            .expect("all sources are below the root");
        let first = below.iter().next().expect("the path has a name");
        let module = Path::new(first).file_stem().expect("the path has a name");
        let module = module.to_string_lossy().into_owned();
        modules.entry(module).or_default().push(source);
    }
    modules
}

/// Removes comments and everything that only tests compile. In code that rustfmt has formatted,
/// the last line of an item or statement has the same indentation as its first.
fn without_tests(text: &str) -> String {
    let mut code = String::new();
    let mut lines = text
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"));
    while let Some(line) = lines.next() {
        if TEST_ATTRIBUTES.contains(&line.trim_start()) {
            let indentation = line.len() - line.trim_start().len();
            let is_end = |line: &str| {
                line.len() - line.trim_start().len() == indentation
                    && line.ends_with([';', '}', ','])
            };
            lines.find(|line| is_end(line));
        } else {
            code.push_str(line);
            code.push('\n');
        }
    }
    code
}

/// Returns the names in `mod name;` declarations.
fn declared_modules(code: &str) -> Vec<&str> {
    code.lines()
        .filter_map(|line| line.trim().strip_suffix(';')?.split_once("mod "))
        .filter(|(visibility, _)| visibility.is_empty() || visibility.starts_with("pub"))
        .map(|(_, name)| name)
        .collect()
}

/// Returns the top-level modules and macros that a source uses: those of other crates, and with a
/// `depth` those of its own crate, through `crate::` or as many `super::` as lead to the root.
fn names_used_at_root(code: &str, depth: Option<usize>) -> BTreeSet<String> {
    // Strings name modules, too, as the targets of log filters.
    let outside_strings = code.lines().flat_map(|line| line.split('"').step_by(2));
    let code: String = outside_strings.flat_map(str::split_whitespace).collect();
    let mut used: BTreeSet<String> = MODULE_CRATES
        .into_iter()
        .filter(|name| code.contains(&format!("chronik_{name}::")))
        .map(str::to_owned)
        .collect();
    let mut roots = Vec::from(CRATES_OF_MODULES.map(|(name, _)| format!("{name}::")));
    if let Some(depth) = depth {
        roots.extend(["crate::".to_owned(), "super::".repeat(depth)]);
    }
    for root in &roots {
        for (position, _) in code.match_indices(root) {
            let rest = &code[position + root.len()..];
            let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '{';
            let end = rest.find(|c| !is_name(c)).unwrap_or(rest.len());
            used.insert(rest[..end].to_owned());
        }
    }
    used.remove("");
    used
}

/// Returns the first names of the paths that begin at the root of a source's own crate, also in grouped
/// imports.
fn own_names_used(code: &str, depth: usize) -> BTreeSet<&str> {
    let mut paths = Vec::new();
    for root in ["crate::".to_owned(), "super::".repeat(depth)] {
        for rest in code.split(&root).skip(1) {
            match rest.strip_prefix('{').and_then(|it| it.split_once(';')) {
                Some((group, _)) => paths.extend(group.split(',').map(str::trim_start)),
                None => paths.push(rest),
            }
        }
    }
    let ends_name = |c: char| !c.is_ascii_alphanumeric() && c != '_';
    let names = paths
        .into_iter()
        .filter_map(|it| it.split(ends_name).next());
    names.collect()
}

#[test]
fn a_module_uses_only_modules_below_it() {
    for (position, (module, _)) in LAYERS.iter().enumerate() {
        for used in allowed_uses(module) {
            assert!(
                LAYERS[position + 1..]
                    .iter()
                    .any(|(below, _)| *below == used),
                "LAYERS in broker/server/src/layers.rs lets `{module}` use `{used}`, which is not below it"
            );
        }
    }
    let mut violations = Vec::new();
    let modules = modules();
    for (module, sources) in &modules {
        let allowed = allowed_uses(module);
        for source in sources {
            let own_depth = (!MODULE_CRATES.contains(&module.as_str())).then_some(source.depth);
            for used in names_used_at_root(&source.code, own_depth) {
                let is_macro = !used.starts_with('{') && !modules.contains_key(&used);
                if !is_macro && used != *module && !allowed.contains(used.as_str()) {
                    violations.push(format!("{} uses `{used}`", source.path.display()));
                }
            }
        }
    }
    assert!(
        violations.is_empty(),
        "{}\n\nThese modules must not use each other. Move the code that both need to a module below both, or pass \
         it as an argument. If the dependency is right, add it to LAYERS in broker/server/src/layers.rs: a module can use only \
         modules below it there.",
        violations.join("\n")
    );
}

#[test]
fn the_modules_of_the_command_line_form_no_cycle() {
    let modules = top_level_modules("cli");
    let mut uses = BTreeSet::new();
    for (module, sources) in &modules {
        for source in sources {
            let used = own_names_used(&source.code, source.depth).into_iter();
            uses.extend(used.map(|used| (module.as_str(), used)));
        }
    }
    uses.retain(|(module, used)| module != used);
    // Peels off the modules at the top and at the bottom. Only cycles remain.
    loop {
        let before = uses.len();
        let (users, all_used): (BTreeSet<_>, BTreeSet<_>) = uses.iter().copied().unzip();
        uses.retain(|(module, used)| all_used.contains(module) && users.contains(used));
        if uses.len() == before {
            break;
        }
    }
    assert!(
        uses.is_empty(),
        "in each of these pairs of modules in broker/cli, the first uses the second: {uses:?}\n\nThat is a cycle. Move \
         the code that they share to a module below them."
    );
}

/// Raft carries metadata only.
#[test]
fn the_golden_rule_raft_and_metadata_can_not_name_a_record_batch() {
    let modules = modules();
    for module in METADATA_PLANE {
        for used in allowed_uses(module) {
            assert!(
                METADATA_PLANE.contains(&used),
                "`{module}` belongs to the metadata plane and must not use `{used}`, which may handle messages: Raft \
                 carries metadata only"
            );
        }
        for source in &modules[module] {
            for name in MESSAGE_CRATES {
                let path = source.path.display();
                assert!(
                    !source.code.contains(name),
                    "{path} names {name}: Raft carries metadata only"
                );
            }
        }
    }
}

#[test]
fn all_forms_of_uses_are_found() {
    let used = |code: &str, depth| {
        names_used_at_root(code, Some(depth))
            .into_iter()
            .collect::<Vec<_>>()
    };
    assert_eq!(used("use crate::log::Log;", 1), ["log"]);
    assert_eq!(used("let x = crate :: stream::Acks::All;", 1), ["stream"]);
    assert_eq!(used("use super::super::log::Log;", 2), ["log"]);
    assert_eq!(used("use chronik_base::io::Disk;", 1), ["io"]);
    assert_eq!(used("use chronik_kafka::{Broker, api};", 1), ["kafka"]);
    assert_eq!(used(r#"f("crate::wal", crate::io::g())"#, 1), ["io"]);
    assert!(used("use super::record;", 2).is_empty(), "a sibling");
    assert_eq!(
        used("use crate::{log, ids};", 1),
        ["{log"],
        "no module has this name, so grouped imports from the root are rejected"
    );
    assert_eq!(
        own_names_used("use crate::{a, b::c};\nsuper::super::d(super::e);", 2),
        BTreeSet::from(["a", "b", "d"])
    );
}

#[test]
fn tests_and_comments_are_ignored() {
    let text = "\
use crate::ids::NodeId;
/// Like [`crate::log`].
#[cfg(test)]
mod testing;
#[cfg(any(test, feature = \"testing\"))]
pub mod planted_bugs;
mod files;
#[cfg(test)]
mod tests {
    use crate::stream;
}
fn f() {
    #[cfg(test)]
    if crate::wal::fails() {
        return;
    }
    crate::io::g();
}
";
    let code = without_tests(text);
    assert_eq!(declared_modules(&code), ["files"]);
    let used: Vec<String> = names_used_at_root(&code, Some(1)).into_iter().collect();
    assert_eq!(used, ["ids", "io"]);
}
