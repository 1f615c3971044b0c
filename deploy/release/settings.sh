# shellcheck shell=bash disable=SC2034
# The settings of a release, from the variables that docs/internals/releasing.md lists. To be sourced.
# shellcheck source=deploy/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"

# is_on NAME: whether that variable is 1.
is_on() {
  [[ ${!1:-0} = [01] ]] || fail "$1 must be 0 or 1"
  [[ ${!1:-0} = 1 ]]
}

registry=${REGISTRY:-}
registry=${registry%/}
[[ -n $registry ]] || fail "set REGISTRY to where images and charts go, such as REGISTRY=registry.example.org/chronik"
# Without a dot or a port, container tools would take the host for a path on Docker Hub.
[[ $registry =~ ^(localhost|[a-z0-9-]+(\.[a-z0-9-]+)+|[a-z0-9.-]+:[0-9]+)(/[a-z0-9._-]+)*$ ]] ||
  fail "REGISTRY=$registry is not HOST[:PORT][/PATH] in lower case"

# Options for buildah and skopeo, and for helm.
tls_options=() helm_options=()
if is_on PLAIN_HTTP; then
  [[ $registry =~ ^(127\.0\.0\.1|localhost)([:/]|$) ]] || fail "PLAIN_HTTP=1 is only for a registry on 127.0.0.1"
  tls_options=(--tls-verify=false) helm_options=(--plain-http)
fi

read -ra architectures <<<"${ARCHITECTURES:-amd64 arm64}"
((${#architectures[@]})) || fail "ARCHITECTURES is empty: choose amd64, arm64 or both"
profile=${PROFILE:-dist}
images=(chronik chronik-operator)
charts=(chronik-operator chronik-cluster)

needs git "install the package git"
version=$workspace_version
if is_on SNAPSHOT; then
  version+=-git.$(TZ=UTC git log -1 --abbrev=7 --date=format-local:%Y%m%d%H%M --format=%cd.g%h)
fi
out=$target_dir/release-$version
