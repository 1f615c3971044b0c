//! Turns a JSON schema and what it refers to into nodes. Keywords that restrict nothing are left out.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::ptr;

use indexmap::IndexMap;

use super::documents::{Documents, Draft, Place, REFERENCE_KEYWORDS};
use super::{Bound, Id, JsonSchema, Node, Types};
use crate::decimal::Decimal;
use crate::error::{Error, Result, brief};
use crate::json::{Json, Members};
use crate::limits::Budget;
use crate::meaning::Meaning;
use crate::schema::Resolved;

impl JsonSchema {
    /// Returns the schema and its canonical text.
    pub(crate) fn parse(text: &str, references: &Resolved) -> Result<(Self, String)> {
        let mut budget = Budget::new();
        let main = Json::parse(text, &mut budget)?;
        let mut others = Vec::new();
        for (name, text) in references {
            let json = Json::parse(text, &mut budget).map_err(|e| e.in_reference(name))?;
            others.push((name.as_str(), json));
        }
        let (documents, root) = Documents::new(&main, &others, &mut budget)?;
        let mut compiler = Compiler {
            documents,
            queue: vec![(root, "")],
            ids: HashMap::from([(ptr::from_ref(&main), super::ROOT)]),
            budget,
            place: root,
            label: "",
            node: Node::default(),
        };
        let mut nodes = Vec::new();
        while let Some(&(place, label)) = compiler.queue.get(nodes.len()) {
            nodes.push(
                compiler
                    .compile(place, label)
                    .map_err(|e| e.within(label))?,
            );
        }
        check_cycles(&nodes)?;
        let is_lenient = false;
        Ok((Self { nodes, is_lenient }, main.to_text()))
    }
}

struct Compiler<'a> {
    documents: Documents<'a>,
    /// The schema of each node, with the nearest property or `$ref` that leads to it.
    queue: Vec<(Place<'a>, &'a str)>,
    ids: HashMap<*const Json, Id>,
    budget: Budget,
    /// What is being compiled.
    place: Place<'a>,
    label: &'a str,
    node: Node,
}

impl<'a> Compiler<'a> {
    fn compile(&mut self, place: Place<'a>, label: &'a str) -> Result<Node> {
        self.budget.spend(size_of::<Node>() / 32)?;
        (self.place, self.label) = (place, label);
        match place.json {
            Json::Bool(true) => {}
            Json::Bool(false) => {
                self.node.types = Types::NONE;
                self.node.shape.push_str("false");
            }
            Json::Object(members) => self.keywords(members)?,
            other => return Err(other.instead_of("a schema")),
        }
        self.budget.spend(self.node.shape.len() / 8)?;
        Ok(std::mem::take(&mut self.node))
    }

    fn keywords(&mut self, members: &'a Members) -> Result<()> {
        let draft = self.place.draft;
        let is_only_reference = draft <= Draft::V7 && members.contains_key("$ref");
        let title = members.get("title").and_then(Json::as_str);
        self.node.meaning =
            title.and_then(|it| Meaning::of_connect(it, members.get("connect.parameters")));
        // Later keywords rely on this order, in which `unevaluated…` come last.
        let mut keywords = Vec::from_iter(members);
        keywords.sort_unstable_by_key(|&(key, _)| (key.starts_with("unevaluated"), key));
        for (key, value) in keywords {
            if !is_in_draft(key, draft) || (is_only_reference && key != "$ref") {
                continue;
            }
            let in_keyword = |mut error: Error| {
                error.cause = format!("`{key}`: {}", error.cause);
                error
            };
            if self.applicator(key, value).map_err(in_keyword)? {
                self.node.shape.extend([key, ";"]);
            } else if self.assertion(key, value).map_err(in_keyword)? {
                self.node.shape.extend([key, &value.identity(), ";"]);
            }
        }
        Ok(())
    }

    fn add(&mut self, place: Place<'a>, label: &'a str) -> Id {
        let id = *self.ids.entry(place.json).or_insert_with(|| {
            self.queue.push((place, label));
            self.queue.len() - 1
        });
        self.node.children.push(id);
        self.node.shape.push('*');
        id
    }

    fn child(&mut self, json: &'a Json) -> Id {
        self.add(Place { json, ..self.place }, self.label)
    }

    fn list(&mut self, value: &'a Json) -> Result<Vec<Id>> {
        let list = value.as_array();
        let list = list.ok_or_else(|| value.instead_of("a list of schemas"))?;
        self.node.shape.push('[');
        Ok(list.iter().map(|json| self.child(json)).collect())
    }

    fn branches(&mut self, value: &'a Json) -> Result<Vec<Id>> {
        let branches = self.list(value)?;
        if branches.is_empty() {
            return Err(Error::invalid("the list is empty"));
        }
        Ok(branches)
    }

    fn named(&mut self, name: &'a str, json: &'a Json) -> (String, Id) {
        self.node.shape.push_str(&Json::string(name).to_text());
        (
            name.to_owned(),
            self.add(Place { json, ..self.place }, name),
        )
    }

    fn map(&mut self, value: &'a Json) -> Result<IndexMap<String, Id>> {
        let members = object(value)?.iter();
        Ok(members.map(|(name, json)| self.named(name, json)).collect())
    }

    /// Compiles a keyword that has subschemas. Returns whether it is one.
    fn applicator(&mut self, key: &str, value: &'a Json) -> Result<bool> {
        let has_tuple = matches!(self.place.json.get("items"), Some(Json::Array(_)));
        match key {
            _ if REFERENCE_KEYWORDS.contains(&key) => {
                let uri = string(value)?;
                let target = self.add(self.documents.resolve(self.place.json, uri)?, uri);
                match key {
                    "$ref" => self.node.all_of.push(target),
                    _ => self.node.unsupported = Some(key.into()),
                }
            }
            "allOf" => {
                let branches = self.branches(value)?;
                self.node.all_of.extend(branches);
            }
            "anyOf" => self.node.any_of = self.branches(value)?,
            "oneOf" => self.node.one_of = self.branches(value)?,
            "not" => self.node.not = Some(self.child(value)),
            "if" => self.node.condition = Some(self.child(value)),
            "then" => self.node.then = Some(self.child(value)),
            "else" => self.node.otherwise = Some(self.child(value)),
            "prefixItems" => self.node.prefix_items = self.list(value)?,
            "items" if has_tuple => self.node.prefix_items = self.list(value)?,
            "items" => self.node.items = Some(self.child(value)),
            "additionalItems" if has_tuple => self.node.items = Some(self.child(value)),
            "contains" => {
                self.node.contains = Some(self.child(value));
                self.node.contains_count.min = 1;
            }
            "properties" => self.node.properties = self.map(value)?,
            "patternProperties" => self.node.pattern_properties = self.map(value)?,
            "additionalProperties" => self.node.additional_properties = Some(self.child(value)),
            "propertyNames" => self.node.property_names = Some(self.child(value)),
            "dependencies" | "dependentRequired" | "dependentSchemas" => {
                self.dependencies(value)?;
            }
            "unevaluatedProperties" | "unevaluatedItems" => self.unevaluated(key, value),
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn dependencies(&mut self, value: &'a Json) -> Result<()> {
        for (name, dependency) in object(value)? {
            if dependency.as_array().is_none() {
                let named = self.named(name, dependency);
                self.node.dependent_schemas.extend([named]);
                continue;
            }
            let text = Json::object([(name.as_str(), dependency.clone())]).to_text();
            self.node.shape.push_str(&text);
            for other in strings(dependency)? {
                self.budget.spend_bytes(name.len())?;
                self.node.dependent_required.insert((name.clone(), other));
            }
        }
        Ok(())
    }

    /// Where no other schema looks at the value, these keywords mean the same as simpler ones.
    fn unevaluated(&mut self, key: &str, value: &'a Json) {
        let id = self.child(value);
        let node = &mut self.node;
        let is_alone = node.in_place().next().is_none();
        match key {
            "unevaluatedItems" if is_alone && node.contains.is_none() => {
                node.items.get_or_insert(id);
            }
            "unevaluatedItems" => {
                let keywords = node.unevaluated.get_or_insert_default();
                keywords.items = Some(id);
                keywords.skips_contained = self.place.draft >= Draft::V2020;
                node.shape.extend(keywords.skips_contained.then_some('+'));
            }
            _ if is_alone => _ = node.additional_properties.get_or_insert(id),
            _ => node.unevaluated.get_or_insert_default().properties = Some(id),
        }
    }

    /// Compiles a keyword without subschemas. Returns whether it is one that restricts values.
    fn assertion(&mut self, key: &str, value: &Json) -> Result<bool> {
        let node = &mut self.node;
        let count = || {
            let number = value.as_decimal();
            let number = number.filter(|n| n.is_integer() && *n >= Decimal::default());
            let count = number.map(|number| number.to_integer(0).unwrap_or(usize::MAX));
            count.ok_or_else(|| value.instead_of("a count"))
        };
        match (key, value) {
            ("type", _) => node.types = types(value)?,
            ("const", _) => restrict(node, std::slice::from_ref(value)),
            ("enum", Json::Array(values)) => restrict(node, values),
            ("enum", _) => return Err(value.instead_of("a list of values")),
            // The flags of draft 4, which `bound` looks at.
            ("exclusiveMinimum" | "exclusiveMaximum", Json::Bool(_)) => {}
            ("minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum", _) => {
                node.bounds.push(bound(key, value, self.place.json)?);
            }
            ("multipleOf", _) => {
                let factor = value.as_decimal().filter(Decimal::is_positive);
                node.multiple_of =
                    Some(factor.ok_or_else(|| value.instead_of("a positive number"))?);
            }
            ("minLength", _) => node.length.min = count()?,
            ("maxLength", _) => node.length.max = count()?,
            ("pattern", _) => node.pattern = Some(string(value)?.to_owned()),
            ("format", _) => node.format = Some(string(value)?.to_owned()),
            ("minItems", _) => node.item_count.min = count()?,
            ("maxItems", _) => node.item_count.max = count()?,
            ("uniqueItems", Json::Bool(is_unique)) => node.has_unique_items = *is_unique,
            ("uniqueItems", _) => return Err(value.instead_of("true or false")),
            ("minContains", _) => node.contains_count.min = count()?,
            ("maxContains", _) => node.contains_count.max = count()?,
            ("minProperties", _) => node.property_count.min = count()?,
            ("maxProperties", _) => node.property_count.max = count()?,
            ("required", _) => node.required.extend(strings(value)?),
            _ => return Ok(false),
        }
        Ok(true)
    }
}

fn is_in_draft(key: &str, draft: Draft) -> bool {
    match key {
        "const" | "contains" | "propertyNames" => draft >= Draft::V6,
        "if" | "then" | "else" => draft >= Draft::V7,
        "dependencies" => draft <= Draft::V7,
        "dependentRequired"
        | "dependentSchemas"
        | "minContains"
        | "maxContains"
        | "unevaluatedItems"
        | "unevaluatedProperties" => draft >= Draft::V2019,
        "$recursiveRef" => draft == Draft::V2019,
        "$dynamicRef" | "prefixItems" => draft == Draft::V2020,
        _ => true,
    }
}

fn restrict(node: &mut Node, values: &[Json]) {
    let values = values.iter().map(|value| (value.identity(), value.clone()));
    let earlier = node.values.take();
    let is_allowed = |key: &String| earlier.as_ref().is_none_or(|all| all.contains_key(key));
    node.values = Some(values.filter(|(key, _)| is_allowed(key)).collect());
}

fn bound(key: &str, value: &Json, schema: &Json) -> Result<Bound> {
    let (side, flag) = if key.ends_with("inimum") {
        (Ordering::Greater, "exclusiveMinimum")
    } else {
        (Ordering::Less, "exclusiveMaximum")
    };
    Ok(Bound {
        limit: value
            .as_decimal()
            .ok_or_else(|| value.instead_of("a number"))?,
        side,
        is_exclusive: key == flag || schema.get(flag) == Some(&Json::Bool(true)),
    })
}

fn types(value: &Json) -> Result<Types> {
    let mut all = Types::NONE;
    for name in value.as_array().unwrap_or(std::slice::from_ref(value)) {
        let name = string(name)?;
        let known = Types::NAMED.into_iter().find(|&(known, _)| known == name);
        let unknown = || Error::invalid(format!("`{}` is not a type of JSON", brief(name)));
        all.0 |= known.ok_or_else(unknown)?.1.0;
    }
    Ok(all)
}

fn object(value: &Json) -> Result<&Members> {
    value
        .as_object()
        .ok_or_else(|| value.instead_of("an object"))
}

fn string(value: &Json) -> Result<&str> {
    value.as_str().ok_or_else(|| value.instead_of("a string"))
}

fn strings(value: &Json) -> Result<Vec<String>> {
    let list = value.as_array();
    let list = list.ok_or_else(|| value.instead_of("a list of names"))?;
    list.iter().map(|item| Ok(string(item)?.into())).collect()
}

/// Refuses a schema that applies itself to the same value again, which would never end.
fn check_cycles(nodes: &[Node]) -> Result<()> {
    let mut users = vec![0_usize; nodes.len()];
    for id in nodes.iter().flat_map(Node::in_place) {
        users[id] += 1;
    }
    let mut free: Vec<Id> = (0..nodes.len()).filter(|&id| users[id] == 0).collect();
    while let Some(id) = free.pop() {
        for used in nodes[id].in_place() {
            users[used] -= 1;
            free.extend((users[used] == 0).then_some(used));
        }
    }
    if users.iter().any(|&count| count > 0) {
        let cause = "a `$ref` leads back to itself without a property or an item in between";
        return Err(Error::invalid(cause));
    }
    Ok(())
}
