# shellcheck shell=bash disable=SC2154
# What `make release` refuses before it builds anything. Sourced by `run`.

# refused TEXT COMMAND...: the command fails, and says TEXT.
refused() {
  local output
  if output=$("${@:2}" 2>&1); then
    echo "was not refused: ${*:2}"
    return 1
  fi
  echo "$output"
  [[ $output = *"$1"* ]] || { echo "expected: $1" && return 1; }
}

refuses_existing_version() {
  refused "$REGISTRY/chronik:$version exists already" make release && [[ -e $out/SHA256SUMS ]] &&
    OVERWRITE=1 deploy/release/check
}

refuses_wrong_settings() {
  local check=deploy/release/check
  refused "set REGISTRY" env REGISTRY= $check &&
    refused "is not HOST" env REGISTRY="http://$address" $check &&
    refused "only for a registry on 127.0.0.1" env REGISTRY=127.0.0.2:1 $check &&
    refused "set PLAIN_HTTP=1" env PLAIN_HTTP=0 $check &&
    refused "SNAPSHOT must be 0 or 1" env SNAPSHOT=no $check &&
    refused "unknown architecture 'sparc'" env ARCHITECTURES=sparc $check &&
    refused "has no certificate" env CA_BUNDLE=LICENSE $check
}

# In a repository of its own, which is corrected step by step until it is accepted.
refuses_wrong_source() (
  local current=${version%-git.*}
  commit() { git add --all && git -c user.name=test -c user.email=test@example.org commit --quiet --message change; }
  check() { SNAPSHOT=0 ALLOW_DIRTY=0 deploy/release/check; }
  mkdir "$work/source" && cp -r Cargo.toml charts crds deploy "$work/source/" && cd "$work/source" && git init --quiet &&
    refused "the working tree has changes" check &&
    printf '## Unreleased\n\n## 0.0.1\n' >CHANGELOG.md && commit &&
    refused "the newest release in CHANGELOG.md is 0.0.1" check &&
    printf '## Unreleased\n\n- A change.\n\n## %s\n' "$current" >CHANGELOG.md && commit &&
    refused "has unreleased changes" check &&
    git tag "v$current" && printf '## Unreleased\n\n## %s\n\n- A change.\n' "$current" >CHANGELOG.md && commit &&
    refused "does not have the tag v$current" check &&
    git tag --force "v$current" && check &&
    sed -i 's/^appVersion: .*/appVersion: 0.0.1/' charts/chronik-cluster/Chart.yaml &&
    refused "charts/chronik-cluster/Chart.yaml has appVersion 0.0.1" check
)

names_missing_tools() {
  local tool foreign=arm64
  if [[ $(uname -m) = aarch64 ]]; then foreign=amd64; fi
  mkdir "$work/few-tools" || return
  for tool in bash cargo cc dirname realpath sed uname; do ln -s "$(command -v "$tool")" "$work/few-tools/"; done
  # A Rust whose standard library for the target is missing.
  printf '#!/bin/sh\necho /missing\n' >"$work/few-tools/rustc" && chmod +x "$work/few-tools/rustc" &&
    refused "libc6-dev-$foreign-cross" env PATH="$work/few-tools" deploy/compile --check $foreign &&
    refused "rustup target add" env PATH="$work/few-tools" deploy/compile --check "$(dpkg --print-architecture)"
}
