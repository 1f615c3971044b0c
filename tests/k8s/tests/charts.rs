//! What the helm charts render, and which values they refuse. Needs no Kubernetes cluster. The
//! snapshots are updated by `make charts`.

use chronik_k8s_tests::tool::{ToolOutput, is_installed, path, run};
use chronik_tests::skip;
use serde::Deserialize;
use serde_json::{Value, json};

/// Whether helm is installed. Reports that the test is skipped if not.
fn has_helm() -> bool {
    let is_installed = is_installed("helm");
    if !is_installed {
        skip("helm is not installed");
    }
    is_installed
}

/// Runs `helm template`.
fn render(chart: &str, arguments: &[&str]) -> ToolOutput {
    let chart = path(&format!("charts/{chart}"));
    run(
        "helm",
        &[
            &[
                "template",
                "chronik",
                &chart,
                "--namespace",
                "chronik-system",
            ],
            arguments,
        ]
        .concat(),
        "",
    )
}

#[test]
fn the_charts_have_no_lint_warnings() {
    if !has_helm() {
        return;
    }
    for chart in ["chronik-operator", "chronik-cluster"] {
        run(
            "helm",
            &["lint", "--strict", &path(&format!("charts/{chart}"))],
            "",
        )
        .expect("helm lint");
    }
}

#[test]
fn the_operator_with_default_values() {
    if !has_helm() {
        return;
    }
    insta::assert_snapshot!(render("chronik-operator", &[]).expect("helm template"));
}

#[test]
fn the_operator_of_two_namespaces_has_a_role_in_each_and_none_elsewhere() {
    if !has_helm() {
        return;
    }
    let rendered = render(
        "chronik-operator",
        &[
            "--set",
            "watchNamespaces={orders,payments}",
            "--show-only",
            "templates/rbac.yaml",
        ],
    );
    let rendered = rendered.expect("helm template");
    let cluster_roles = rendered
        .split("---")
        .filter(|object| object.contains("kind: ClusterRole\n"));
    for role in cluster_roles {
        for resource in ["secrets", "pods", "statefulsets", "[chronik.io]"] {
            assert!(
                !role.contains(resource),
                "a role for {resource} in every namespace:\n{role}"
            );
        }
    }
    insta::assert_snapshot!(rendered);
}

/// The objects of this kind in rendered manifests.
fn count_kind(rendered: &str, kind: &str) -> usize {
    let line = format!("kind: {kind}");
    rendered.lines().filter(|it| it.trim() == line).count()
}

#[test]
fn an_operator_without_global_resources_needs_no_rights_outside_its_namespaces() {
    if !has_helm() {
        return;
    }
    let without = ["--set", "createGlobalResources=false"];
    let of_one_namespace = [&without[..], &["--set", "watchNamespaces={orders}"]].concat();
    let rendered = render("chronik-operator", &of_one_namespace).expect("helm template");
    assert_eq!(count_kind(&rendered, "ClusterRole"), 0);
    assert_eq!(count_kind(&rendered, "ClusterRoleBinding"), 0);
    assert!(!rendered.contains("CHRONIK_OPERATOR_APPLY_CRDS"));
    let refused = render("chronik-operator", &without);
    assert!(
        !refused.success && refused.stderr.contains("set watchNamespaces"),
        "{refused:?}"
    );
}

fn objects(manifests: &str) -> Vec<Value> {
    let documents = serde_yaml::Deserializer::from_str(manifests);
    documents
        .map(|it| Value::deserialize(it).expect("YAML"))
        .collect()
}

#[test]
fn the_owner_of_a_namespace_can_use_the_resources_and_a_viewer_can_only_read_them() {
    if !has_helm() {
        return;
    }
    let roles = objects(&render("chronik-operator", &[]).expect("helm template"));
    let may = |role: &str, verb: &str, resource: &str| {
        let label = format!("rbac.authorization.k8s.io/aggregate-to-{role}");
        let added = roles
            .iter()
            .filter(|it| it["metadata"]["labels"][&label] == "true");
        let has =
            |list: &Value, item: &str| list.as_array().expect("a list").contains(&item.into());
        let mut rules = added.flat_map(|it| it["rules"].as_array().expect("rules"));
        rules.any(|it| has(&it["verbs"], verb) && has(&it["resources"], resource))
    };
    for resource in [
        "chronikaccesses",
        "chronikclusters",
        "chronikmirrors",
        "chroniktopics",
        "chronikusers",
    ] {
        let who_may =
            |verb, resource: &str| ["view", "edit", "admin"].map(|role| may(role, verb, resource));
        assert_eq!(who_may("list", resource), [true; 3]);
        assert_eq!(who_may("create", resource), [false, true, true]);
        assert_eq!(who_may("patch", &format!("{resource}/status")), [false; 3]);
    }
    assert!(may("edit", "patch", "chronikclusters/scale"));
    let without = render("chronik-operator", &["--set", "aggregateRoles=false"]);
    assert!(!without.expect("helm template").contains("aggregate-to"));
}

#[test]
fn the_chart_installs_the_alerts_of_brokers_and_of_the_operator() {
    if !has_helm() {
        return;
    }
    let rendered = render("chronik-operator", &["--set", "monitoring.enabled=true"]);
    let rendered = objects(&rendered.expect("helm template"));
    let rules = rendered.iter().find(|it| it["kind"] == "PrometheusRule");
    let groups = ["rules.yaml", "operator-rules.yaml"].map(|file| {
        let text = std::fs::read_to_string(path(&format!("deploy/monitoring/{file}")));
        objects(&text.expect("the file exists"))[0]["groups"][0].take()
    });
    assert_eq!(
        rules.expect("there are rules")["spec"]["groups"],
        json!(groups)
    );
}

/// Kubernetes reads YAML 1.1, in which a bare `n` is a boolean. For `serde_yaml` it is a string, so
/// this test looks at the text.
#[test]
fn names_that_look_like_booleans_or_numbers_are_quoted() {
    if !has_helm() {
        return;
    }
    for name in ["n", "123"] {
        let watched = format!("--set-string=watchNamespaces={{{name}}}");
        let accessed = format!("--set-string=accessNamespaces={{{name}}}");
        for (chart, values) in [
            ("chronik-cluster", vec!["--set=minZones=3"]),
            ("chronik-operator", vec![]),
            (
                "chronik-operator",
                vec![watched.as_str(), "--set=monitoring.enabled=true"],
            ),
            (
                "chronik-operator",
                vec![accessed.as_str(), "--set=watchNamespaces={orders}"],
            ),
        ] {
            let chart = path(&format!("charts/{chart}"));
            let mut arguments = vec!["template", name, chart.as_str(), "--namespace", name];
            arguments.extend(values);
            let rendered = run("helm", &arguments, "").expect("helm template");
            assert!(rendered.contains(&format!("namespace: \"{name}\"")));
            for line in rendered.lines() {
                let is_bare = line.split([' ', '[', ']', ',']).any(|word| word == name);
                assert!(!is_bare, "{arguments:?}: {line}");
            }
        }
    }
}

/// `kubectl scale` changes `spec.replicas`, which needs exactly one pool without its own.
#[test]
fn the_samples_and_the_default_cluster_can_be_scaled() {
    let assert_scalable = |manifests: &str| {
        let spec = &objects(manifests)[0]["spec"];
        let pools = spec["pools"].as_array().expect("pools").iter();
        let scalable = pools.filter(|it| it["replicas"].is_null()).count();
        assert_eq!((&spec["replicas"], scalable), (&json!(3), 1), "{manifests}");
    };
    for sample in ["small", "production", "rack-aware"] {
        let text = std::fs::read_to_string(path(&format!("deploy/samples/{sample}.yaml")));
        assert_scalable(&text.expect("the sample exists"));
    }
    // `helm template` does not print the notes.
    let notes = std::fs::read_to_string(path("charts/chronik-operator/templates/NOTES.txt"));
    let notes = notes.expect("the notes exist");
    assert_scalable(notes.split("EOF\n").nth(1).expect("a here-document"));
    if !has_helm() {
        return;
    }
    assert_scalable(&render("chronik-cluster", &[]).expect("helm template"));
    let pools = r#"pools=[{"name":"a","replicas":5,"firstNodeId":0,"storage":{"size":"1Gi"}}]"#;
    let own = render("chronik-cluster", &["--set-json", pools]).expect("helm template");
    assert_eq!(objects(&own)[0]["spec"]["replicas"], Value::Null);
}

/// So `make e2e` shows with the sample that the README's cluster survives the loss of a volume.
#[test]
fn the_first_cluster_of_a_user_is_the_small_sample_and_has_no_settings() {
    let read = |file: &str| std::fs::read_to_string(path(file)).expect("the file exists");
    let sample = objects(&read("deploy/samples/small.yaml"));
    assert_eq!(sample[0]["spec"]["config"], Value::Null);
    for file in ["README.md", "charts/chronik-operator/templates/NOTES.txt"] {
        let text = read(file);
        let manifest = text.split("EOF\n").nth(1).expect("a here-document");
        assert_eq!(objects(manifest), sample, "{file}");
    }
}

/// The first pool's template in the production sample.
fn production_template() -> Value {
    let text = std::fs::read_to_string(path("deploy/samples/production.yaml"));
    objects(&text.expect("the sample exists"))[0]["spec"]["pools"][0]["template"].take()
}

/// Without `minDomains`, the scheduler counts only the zones that have machines at the moment.
fn spread_over_three_zones(labels: Value) -> Value {
    json!([{
        "maxSkew": 1, "minDomains": 3, "topologyKey": "topology.kubernetes.io/zone",
        "whenUnsatisfiable": "DoNotSchedule", "labelSelector": { "matchLabels": labels },
    }])
}

#[test]
fn the_production_sample_has_its_nodes_in_three_zones() {
    let labels = json!({
        "app.kubernetes.io/name": "chronik", "app.kubernetes.io/instance": "events", "chronik.io/pool": "main",
    });
    assert_eq!(
        production_template()["topologySpreadConstraints"],
        spread_over_three_zones(labels)
    );
}

#[test]
fn the_production_sample_rebuilds_and_spreads_replicas_by_itself() {
    let text = std::fs::read_to_string(path("deploy/samples/production.yaml"));
    let spec = objects(&text.expect("the sample exists"))[0]["spec"].take();
    assert_eq!(spec["config"]["chronik.rebuild.after.ms"], "900000");
    assert_eq!(spec["rebalance"], "OnScale");
}

/// A constraint that also counts a pool which is being replaced puts the new pods into the other zones. Once the
/// old pool is gone, they violate it, and can't be scheduled again.
#[test]
fn each_spread_constraint_of_the_samples_counts_only_its_own_pool() {
    let mut checked = 0;
    for file in std::fs::read_dir(path("deploy/samples")).expect("a folder") {
        let text = std::fs::read_to_string(file.expect("a file").path()).expect("text");
        for cluster in objects(&text) {
            for pool in cluster["spec"]["pools"].as_array().into_iter().flatten() {
                let constraints = pool["template"]["topologySpreadConstraints"].as_array();
                for constraint in constraints.into_iter().flatten() {
                    let labels = &constraint["labelSelector"]["matchLabels"];
                    let name = &cluster["metadata"]["name"];
                    assert_eq!(labels["app.kubernetes.io/instance"], *name);
                    assert_eq!(labels["chronik.io/pool"], pool["name"], "{name}");
                    checked += 1;
                }
            }
        }
    }
    assert!(checked >= 3, "{checked}");
}

/// The manual's pool for a cluster that leaves its only zone.
#[test]
fn the_pool_that_the_manual_adds_has_its_own_spread_over_three_zones() {
    let manual = std::fs::read_to_string(path("docs/kubernetes/operations.md"));
    let manual = manual.expect("the page exists");
    let mut blocks = manual.split("```").filter_map(|it| it.strip_prefix("yaml"));
    let block = blocks.find(|it| it.contains("topologySpreadConstraints"));
    let pool = objects(block.expect("an example"))[0][0].take();
    let labels = json!({ "app.kubernetes.io/instance": "events", "chronik.io/pool": pool["name"] });
    assert_eq!(
        pool["template"]["topologySpreadConstraints"],
        spread_over_three_zones(labels)
    );
}

#[test]
fn the_production_sample_keeps_autoscalers_from_removing_its_machines_as_the_manual_says() {
    let template = production_template();
    let manual = std::fs::read_to_string(path("docs/kubernetes/machines.md"));
    let manual = manual.expect("the page exists");
    for (annotation, value) in [
        ("karpenter.sh/do-not-disrupt", "true"),
        ("cluster-autoscaler.kubernetes.io/safe-to-evict", "false"),
    ] {
        assert_eq!(template["annotations"][annotation], value, "{annotation}");
        assert!(manual.contains(&format!("{annotation}: \"{value}\"")));
    }
    let required =
        &template["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    assert_eq!(
        required["nodeSelectorTerms"][0]["matchExpressions"],
        json!([{ "key": "karpenter.sh/capacity-type", "operator": "NotIn", "values": ["spot"] }])
    );
}

/// By default the chart leaves the template alone, because a change would restart the nodes.
#[test]
fn the_chart_spreads_each_pool_without_constraints_of_its_own_over_zones_on_request() {
    if !has_helm() {
        return;
    }
    let pools = |arguments: &[&str]| {
        let rendered = render("chronik-cluster", arguments).expect("helm template");
        objects(&rendered)[0]["spec"]["pools"].take()
    };
    assert_eq!(pools(&[])[0]["template"], Value::Null);
    let own = json!({ "topologySpreadConstraints": [{ "topologyKey": "row" }] });
    let pool = |name: &str, template: &Value| json!({ "name": name, "replicas": 3, "firstNodeId": 0, "storage": { "size": "1Gi" }, "template": template });
    let labelled = json!({ "labels": { "team": "data" } });
    let value = format!("pools={}", json!([pool("a", &labelled), pool("b", &own)]));
    let spread = pools(&["--set", "minZones=3", "--set-json", &value]);
    let constraints = spread_over_three_zones(json!({
        "app.kubernetes.io/name": "chronik", "app.kubernetes.io/instance": "chronik", "chronik.io/pool": "a",
    }));
    assert_eq!(
        spread[0]["template"],
        json!({ "labels": { "team": "data" }, "topologySpreadConstraints": constraints })
    );
    assert_eq!(spread[1], pool("b", &own));
    let default_pool = &pools(&["--set", "minZones=3"])[0];
    assert!(default_pool["template"]["topologySpreadConstraints"].is_array());
}

/// A test of the operator compares its other permissions with its requests.
#[test]
fn the_operator_can_create_and_change_only_its_own_definitions() {
    if !has_helm() {
        return;
    }
    let roles = objects(&render("chronik-operator", &[]).expect("helm template"));
    let rules = roles.iter().filter_map(|it| it["rules"].as_array());
    let rules: Vec<&Value> = rules
        .flatten()
        .filter(|it| it["resources"][0] == "customresourcedefinitions")
        .collect();
    // A test of the operator checks that each of its definitions has a file with its name.
    let files = std::fs::read_dir(path("crds")).expect("the directory exists");
    let mut names: Vec<String> = files
        .map(|it| it.expect("it can be read").file_name())
        .filter_map(|it| Some(it.to_str()?.strip_suffix(".yaml")?.to_owned()))
        .filter(|it| it != "kustomization")
        .collect();
    names.sort();
    let expected = json!({
        "apiGroups": ["apiextensions.k8s.io"], "resources": ["customresourcedefinitions"],
        "resourceNames": names, "verbs": ["get", "list", "watch", "create", "patch"],
    });
    assert_eq!(rules, [&expected]);
}

/// A hook would keep `helm install` waiting for an image that can't be pulled, and then fail without
/// the reason.
#[test]
fn an_installation_waits_for_no_image() {
    if !has_helm() {
        return;
    }
    let rendered = render("chronik-operator", &[]).expect("helm template");
    assert!(!rendered.contains("helm.sh/hook"));
    assert_eq!(count_kind(&rendered, "Job"), 0);
}

/// The spec of the operator's Deployment, with these values as JSON.
fn deployment(values: &[String]) -> Value {
    let mut arguments = vec!["--show-only", "templates/deployment.yaml"];
    arguments.extend(values.iter().flat_map(|it| ["--set-json", it.as_str()]));
    let rendered = render("chronik-operator", &arguments).expect("helm template");
    objects(&rendered)[0]["spec"].take()
}

#[test]
fn a_standby_of_the_operator_prefers_another_machine_and_zone_and_also_runs_on_the_same() {
    if !has_helm() {
        return;
    }
    let spec = deployment(&[]);
    assert_eq!(spec["replicas"], 2);
    let apart = ["kubernetes.io/hostname", "topology.kubernetes.io/zone"].map(|key| {
        let term = json!({ "topologyKey": key, "labelSelector": spec["selector"], "matchLabelKeys": ["pod-template-hash"] });
        json!({ "weight": 100, "podAffinityTerm": term })
    });
    let apart = json!({ "preferredDuringSchedulingIgnoredDuringExecution": apart });
    let affinity = |given: &Value| {
        deployment(&[format!("affinity={given}")])["template"]["spec"]["affinity"].take()
    };
    assert_eq!(affinity(&json!({})), json!({ "podAntiAffinity": apart }));
    let machines = json!({ "preferredDuringSchedulingIgnoredDuringExecution": [] });
    assert_eq!(
        affinity(&json!({ "nodeAffinity": machines })),
        json!({ "nodeAffinity": machines, "podAntiAffinity": apart })
    );
    let own = json!({ "podAntiAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": [{ "topologyKey": "row" }] } });
    assert_eq!(affinity(&own), own);
}

#[test]
fn the_operator_soon_leaves_a_failed_machine_unless_a_given_toleration_says_otherwise() {
    if !has_helm() {
        return;
    }
    let [unreachable, not_ready] = ["unreachable", "not-ready"].map(|taint| {
        let key = format!("node.kubernetes.io/{taint}");
        json!({ "key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 10 })
    });
    let dedicated = json!({ "key": "dedicated", "operator": "Exists" });
    let any_schedule = json!({ "operator": "Exists", "effect": "NoSchedule" });
    let any = json!({ "operator": "Exists" });
    let mut longer = unreachable.clone();
    longer["tolerationSeconds"] = json!(120);
    for (given, expected) in [
        (json!([]), json!([unreachable, not_ready])),
        (
            json!([dedicated, any_schedule]),
            json!([dedicated, any_schedule, unreachable, not_ready]),
        ),
        (json!([longer]), json!([longer, not_ready])),
        (json!([any]), json!([any])),
    ] {
        let spec = deployment(&[format!("tolerations={given}")]);
        assert_eq!(spec["template"]["spec"]["tolerations"], expected);
    }
}

#[test]
fn openshift_assigns_the_ids_of_pods() {
    if !has_helm() {
        return;
    }
    let on_openshift = ["--api-versions", "security.openshift.io/v1"];
    let rendered = render("chronik-operator", &on_openshift).expect("helm template");
    assert!(!rendered.contains("runAsUser"), "{rendered}");
    assert!(rendered.contains("CHRONIK_OPERATOR_ASSIGNED_IDS"));
}

#[test]
fn the_operator_with_every_value() {
    if !has_helm() {
        return;
    }
    let values = path("tests/k8s/tests/values/operator.yaml");
    insta::assert_snapshot!(
        render("chronik-operator", &["--values", &values]).expect("helm template")
    );
}

#[test]
fn a_cluster_with_default_values() {
    if !has_helm() {
        return;
    }
    insta::assert_snapshot!(render("chronik-cluster", &[]).expect("helm template"));
}

#[test]
fn a_cluster_with_every_value() {
    if !has_helm() {
        return;
    }
    let values = path("tests/k8s/tests/values/cluster.yaml");
    insta::assert_snapshot!(
        render("chronik-cluster", &["--values", &values]).expect("helm template")
    );
}

#[test]
fn invalid_values_are_refused_and_named() {
    if !has_helm() {
        return;
    }
    for (chart, value, name) in [
        ("chronik-operator", "replicas=many", "replicas"),
        (
            "chronik-operator",
            "watchNamespace=orders",
            "watchNamespace",
        ),
        (
            "chronik-operator",
            "watchNamespaces={Orders}",
            "watchNamespaces",
        ),
        (
            "chronik-operator",
            "image.pullPolicy=Sometimes",
            "pullPolicy",
        ),
        ("chronik-operator", "monitoring.label.a=b", "label"),
        ("chronik-cluster", "metadataVoters=2", "metadataVoters"),
        ("chronik-cluster", "deletionPolicy=Keep", "deletionPolicy"),
        ("chronik-cluster", "pools[0].replicas=0", "replicas"),
        ("chronik-cluster", "spec.image=x", "spec"),
    ] {
        let refused = render(chart, &["--set", value]);
        assert!(
            !refused.success && refused.stderr.contains(name),
            "{chart} {value}: {refused:?}"
        );
    }
}

/// A chart can only contain files of its own folder. With `UPDATE_CHARTS` this test copies them.
#[test]
fn the_chart_has_the_current_definitions_and_alert_rules() {
    let definitions = [
        "chronikaccesses",
        "chronikclusters",
        "chronikmirrors",
        "chroniktopics",
        "chronikusers",
    ]
    .map(|plural| format!("crds/{plural}.chronik.io.yaml"))
    .map(|file| (file.clone(), file));
    let rules = ["rules.yaml", "operator-rules.yaml"]
        .map(|file| (format!("deploy/monitoring/{file}"), format!("files/{file}")));
    for (original, copy) in definitions.into_iter().chain(rules) {
        let (original, copy) = (
            path(&original),
            path(&format!("charts/chronik-operator/{copy}")),
        );
        if std::env::var_os("UPDATE_CHARTS").is_some() {
            std::fs::copy(&original, &copy).expect("the repository can be written");
        }
        let read = |file: &str| std::fs::read_to_string(file).expect("the file exists");
        assert!(
            read(&original) == read(&copy),
            "{copy} is outdated: run `make charts`"
        );
    }
}

/// Helm creates whatever is in this folder of a chart.
#[test]
fn the_definitions_folder_of_the_chart_has_nothing_else() {
    let folder = std::fs::read_dir(path("charts/chronik-operator/crds")).expect("a folder");
    for file in folder {
        let file = file.expect("a file").path();
        let text = std::fs::read_to_string(&file).expect("text");
        let is_definition = text.contains("\nkind: CustomResourceDefinition\n");
        assert!(is_definition, "{}", file.display());
    }
}

/// `deploy/operator` is for users of Kustomize. With `UPDATE_CHARTS` this test writes the file.
#[test]
fn the_kustomization_equals_the_rendered_chart() {
    if !has_helm() {
        return;
    }
    // `kubectl apply -k` applies the definitions itself. With two owners the next version would conflict.
    let rendered =
        render("chronik-operator", &["--set", "applyCrds=false"]).expect("helm template");
    let text =
        format!("# Generated from charts/chronik-operator; `make charts` updates it.\n{rendered}");
    let file = path("deploy/operator/operator.yaml");
    if std::env::var_os("UPDATE_CHARTS").is_some() {
        std::fs::write(&file, &text).expect("the repository can be written");
    }
    let committed = std::fs::read_to_string(&file).expect("the file exists");
    assert!(
        committed == text,
        "deploy/operator/operator.yaml is outdated: run `make charts`"
    );
}

#[test]
fn the_kustomization_can_be_built() {
    if !is_installed("kubectl") {
        skip("kubectl is not installed");
        return;
    }
    let built =
        run("kubectl", &["kustomize", &path("deploy/operator")], "").expect("kubectl kustomize");
    for kind in [
        "kind: CustomResourceDefinition",
        "kind: Namespace",
        "kind: Deployment",
    ] {
        assert!(built.contains(kind), "no object with {kind}");
    }
}
