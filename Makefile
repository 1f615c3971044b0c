# Every target has one line of help: `make help`.
SHELL := /bin/bash
.DEFAULT_GOAL := help
JOBS ?= $(shell getconf _NPROCESSORS_ONLN)
PROFILE ?= dist
FORMATS ?= tar.gz deb
FUZZ_SECONDS ?= 60
SEEDS ?= 1
CARGO := cargo
# Property tests draw from this seed, so every run of them is the same. `make test PROPTEST_RNG_SEED=N` tries others.
export PROPTEST_RNG_SEED ?= 1

.PHONY: help run build test-binary test test-long console-test screenshots sim soak lint check-macos bench figures bench-balance wire-diff avro-diff mirror-test recipes-test minio-test keycloak-test fuzz docs charts package package-test images release release-test release-check advisories e2e e2e-long crds

help: ## this help
	@grep -E '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:[^#]*## /\t/' | expand -t 15

run: ## build and start three nodes on localhost:9092 to 9094, data in ./dev-data; Ctrl-C stops them
	$(CARGO) build -j$(JOBS) --profile quick -p chronik-broker
	exec "$${CARGO_TARGET_DIR:-target}/quick/chronik" dev --nodes 3

# The broker by itself, as `cargo install` builds it. The operator would add features to its dependencies.
build: ## build the broker, the operator and the kubectl plugin for release
	$(CARGO) build --release -j$(JOBS) -p chronik-broker
	$(CARGO) build --release -j$(JOBS) -p chronik-operator -p kubectl-chronik

# There are no examples, but asking for them turns on the features of dev-dependencies. So this binary and the tests
# share one build of every library.
test-binary: ## build target/debug/chronik, which the tests start, unless CHRONIK_BIN names another binary
	$(if $(CHRONIK_BIN),,$(CARGO) build -j$(JOBS) --workspace --bin chronik --examples)

# The least work for a build of everything. To repeat single tests while you edit, `tests/run` builds incrementally.
FULL_RUNS := test test-long $(if $(CHRONIK_E2E_PROFILE),,e2e)
$(FULL_RUNS): export CARGO_INCREMENTAL ?= 0
$(FULL_RUNS): export CARGO_PROFILE_DEV_CODEGEN_UNITS ?= 1
# librdkafka and lz4 ignore the profile, and would take minutes to optimise.
$(FULL_RUNS): export CFLAGS ?= -O0 -g0
# With huge pages for its allocator, jemalloc, rustc needs about 7 % less CPU time on Linux.
ifeq ($(shell uname),Linux)
$(FULL_RUNS): export MALLOC_CONF ?= thp:always,metadata_thp:always
endif

test: ## the quick tests that need no Kubernetes: unit, property, real processes, real clients
	JOBS=$(JOBS) tests/run

test-long: ## also the slow tests, and more seeds, cases and rounds
	JOBS=$(JOBS) CHRONIK_LONG=1 tests/run

console-test: test-binary ## all tests of the web console in a browser; needs chromium, npm and Python
	tests/console/run

screenshots: test-binary ## pictures of every page of the web console, into target/screenshots; needs chromium and Python
	tests/console/run screenshots target/screenshots

# Its own profile: the runtime's draws can be seeded only by what Tokio calls unstable.
sim: ## run SEEDS (default 1) seeds of the simulated cluster from SEED (default: a fresh one) on; COORDINATORS=1: with transactions and groups; ABSENCES=1: with nodes that are away for long; STORE=1: with object storage and a restore; RECREATIONS=1: with a topic that is replaced under its consumers; MIRRORS=1: with two clusters that mirror each other; DAMAGE=1: with damaged files; ACCIDENTS=1: with careless moves of data directories
	RUSTFLAGS="--cfg tokio_unstable" SEED=$(SEED) SEEDS=$(SEEDS) $(CARGO) test -j$(JOBS) --profile sim \
		-p chronik-sim --lib tests::by_hand -- --exact --ignored --nocapture

soak: ## all features at once under faults, for MINUTES (default 60) with SEED (default: a fresh one); needs root, and more in tests/soak/README.md
	$(if $(CHRONIK_BIN),,$(CARGO) build --release -j$(JOBS) -p chronik-broker)
	tests/soak/run

# The second run of clippy sees the broker as it is released, without the code for tests. No test compiles that.
lint: ## format, clippy, links, scripts, dependency licences and bans, unused dependencies
	$(CARGO) fmt --all --check
	$(CARGO) clippy -j$(JOBS) --workspace --all-targets $(CLIPPY_FLAGS) -- -D warnings
	$(CARGO) clippy -j$(JOBS) -p chronik-broker -- -D warnings
	.ci/lint

check-macos: ## type-check the broker and the kubectl plugin for macOS; needs `rustup target add aarch64-apple-darwin`
	broker/check-macos -j$(JOBS)

fuzz: ## every fuzz target for FUZZ_SECONDS (default 60) from its seeds; needs clang
	broker/fuzz/run $(FUZZ_SECONDS)

bench: ## side by side with Apache Kafka, or with BASELINE=path/to/chronik; QUICK=1: a few cases; STEADY=1: latency for a minute; GOALS=1: beside both; BACKUP=1: backups instead; ONLY=regex, ROUNDS=N; needs Go, and for Kafka a JDK and Maven
	$(if $(CHRONIK_BIN),,$(CARGO) build --profile bench -j$(JOBS) -p chronik-broker)
ifdef BACKUP
	tests/bench/backup.py
else
	tests/bench/run $(if $(BASELINE),--baseline '$(BASELINE)') $(if $(QUICK),-quick) $(if $(STEADY),-steady) $(if $(ONLY),-only '$(ONLY)') \
		$(if $(ROUNDS),-rounds $(ROUNDS)) $(if $(PORT),-port $(PORT)) $(if $(GOALS),-goals) $(if $(KAFKA),-kafka '$(KAFKA)')
endif

figures: ## measure the dist binary, and write the tables of the performance pages; resumes; STATUS=1, ONLY=regex, and more in tests/bench/README.md
	JOBS=$(JOBS) PYTHONPATH=tests/bench exec python3 -m figures

bench-balance: ## how long the planner of rebalances takes, up to 100 nodes and 100,000 replicas
	$(CARGO) bench -j$(JOBS) -p chronik-core --bench balance

wire-diff: test-binary ## send the same requests to Apache Kafka and Chronik, and compare the responses; needs Go, a JDK and Maven
	tests/wire-diff/run

avro-diff: ## compare verdicts and canonical texts with Apache Avro's Java library, on 10,000 pairs of schemas; needs a JDK and Maven
	JOBS=$(JOBS) tests/schema/run

mirror-test: test-binary ## mirror Apache Kafka 2.1 to 4.4, and move real clients; needs Go, a JDK, Maven and Python
	tests/mirror/run

recipes-test: test-binary ## the manual's recipes for Connect, Streams, Spring, Flink and Testcontainers; needs a JDK, Maven, Python, PostgreSQL, and podman as root
	tests/recipes/run

minio-test: ## backup, expiry and restore on a bucket with Object Lock; needs minio and mc in PATH
	JOBS=$(JOBS) tests/run process -- --ignored on_minio

keycloak-test: ## groups and the console's sessions with a real Keycloak; needs a JDK and Maven
	JOBS=$(JOBS) tests/keycloak

docs: ## regenerate the reference pages
	UPDATE_DOCS=1 $(CARGO) test -j$(JOBS) --workspace --lib docs_

charts: ## regenerate deploy/operator and the charts' snapshots from charts/; needs helm
	INSTA_UPDATE=always UPDATE_CHARTS=1 $(CARGO) test -j$(JOBS) --workspace --test charts

package: ## build a .tar.gz and a .deb of the broker into target/package; FORMATS=tar.gz builds only the first
	JOBS=$(JOBS) PROFILE=$(PROFILE) deploy/package/build $(FORMATS)

package-test: ## build the packages without optimisations, install each one, and send a record through it
	tests/package/run

images: ## build the images of broker and operator into target/images; needs buildah or docker
	JOBS=$(JOBS) deploy/images/build $(PROFILE)

release: ## push images and charts to REGISTRY=HOST/PATH, and write packages, install.yaml, plugin and SBOM to target/release-VERSION
	deploy/release/check
	JOBS=$(JOBS) PROFILE=$(PROFILE) deploy/release/build
	deploy/release/push

release-test: ## release to a registry on 127.0.0.1 and check it, also in the empty cluster that KUBECONFIG names; needs docker-registry
	tests/release/run

release-check: ## the checks for a release, five hours on two cores; resumes; STEPS=regex, MINUTES=N: start no step later, STATUS=1: only the table, NIGHTLY=1: more and larger steps
	JOBS=$(JOBS) exec tests/release-check/run $(if $(NIGHTLY),--nightly) $(if $(STEPS),--steps '$(value STEPS)') $(if $(MINUTES),--minutes '$(MINUTES)') $(if $(STATUS),--status)

advisories: ## check the dependencies against the RustSec database, which is downloaded; needs cargo-deny
	$(CARGO) deny --all-features check advisories

e2e: ## the Kubernetes tests against the cluster that KUBECONFIG names; needs kubectl, helm, buildah or docker
	JOBS=$(JOBS) tests/k8s/run

e2e-long: ## the same, and the operator is killed at every step of every operation
	JOBS=$(JOBS) CHRONIK_E2E_LONG=1 tests/k8s/run

crds: ## regenerate crds/*.yaml from the types
	$(CARGO) run --quiet -j$(JOBS) -p chronik-operator -- crds print --into crds
