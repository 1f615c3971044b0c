# shellcheck shell=bash disable=SC2034
# What the scripts that build images, packages and releases share. To be sourced; changes to the repository's root.
set -euo pipefail

fail() {
  echo "error: $1" >&2
  exit 1
}

# needs PROGRAM ADVICE
needs() { command -v "$1" >/dev/null || fail "$1 was not found: $2"; }

[[ $(uname -s) = Linux ]] || fail "this needs Linux. On other systems, build images with deploy/images/Containerfile"
shopt -s inherit_errexit
cd "$(dirname "${BASH_SOURCE[0]}")/.."

target_dir=$(realpath -m "${CARGO_TARGET_DIR:-target}")
workspace_version=$(sed -n '/^version = /{s/.*"\(.*\)"/\1/p;q}' Cargo.toml)
released_packages=(chronik-broker chronik-operator kubectl-chronik)

# Architectures have the names that images and Debian use.
case $(uname -m) in
  x86_64) host_architecture=amd64 ;;
  aarch64) host_architecture=arm64 ;;
  *) host_architecture=$(uname -m) ;;
esac

# cpu_of ARCHITECTURE: its name for compilers and qemu.
cpu_of() {
  case $1 in
    amd64) echo x86_64 ;;
    arm64) echo aarch64 ;;
    *) fail "unknown architecture '$1': choose amd64 or arm64" ;;
  esac
}

# tool_for ARCHITECTURE TOOL: the name of gcc or strip for binaries of that architecture.
tool_for() {
  if [[ $1 = "$host_architecture" ]]; then echo "${2/gcc/cc}"; else echo "$(cpu_of "$1")-linux-gnu-$2"; fi
}

# Runs buildah with a storage in the caller's temporary directory, so that nothing is left in the user's own.
in_storage() { buildah --root "${work:?}/root" --runroot "$work/run" --storage-driver vfs "$@"; }

# Removes that directory. Files of an image's user belong to another id, which only buildah's namespace may delete.
remove_work() {
  if ((EUID != 0)) && [[ -d $work/root ]]; then buildah unshare rm -rf "$work"; else rm -rf "$work"; fi
}

# image_of_directory ROOT ENTRY_POINT NAME ARCHIVE: writes the archive of an image that has only the files in ROOT.
image_of_directory() {
  local container
  rm -f "$4"
  if command -v buildah >/dev/null; then
    container=$(in_storage from scratch)
    in_storage copy --quiet "$container" "$1" /
    in_storage config --entrypoint "$2" "$container"
    in_storage commit --quiet "$container" "docker-archive:$4:$3" >/dev/null
  else
    tar -C "$1" -c . | docker import --change "ENTRYPOINT $2" - "$3" >/dev/null
    docker save --output "$4" "$3"
  fi
}

is_dynamic() { [[ $(LC_ALL=C readelf --program-headers "$1") = *INTERP* ]]; }

# copy_binary ARCHITECTURE FROM TO: copies it without debugging information. The symbols of functions stay,
# for backtraces.
copy_binary() {
  [[ -f $2 ]] || fail "the binary $2 does not exist"
  local machine=X86-64
  if [[ $1 = arm64 ]]; then machine=AArch64; fi
  [[ $(LC_ALL=C readelf --file-header "$2") = *Machine:*$machine* ]] || fail "$2 is not a binary for $1"
  mkdir -p "$(dirname "$3")"
  "$(tool_for "$1" strip)" --strip-debug --wildcard -N 'anon.*' -N 'GCC_except_table*' -o "$3" "$2"
  chmod 755 "$3"
}

# Prints the CA certificates for images: the file CA_BUNDLE, or else Mozilla's. The bundle in /etc is the last choice,
# because it also has the private CAs of this machine.
mozilla_certificates=/usr/share/ca-certificates/mozilla
ca_bundle() {
  if [[ -n ${CA_BUNDLE:-} ]]; then
    grep -q 'BEGIN CERTIFICATE' "$CA_BUNDLE" || fail "CA_BUNDLE=$CA_BUNDLE has no certificate in PEM format"
    cat "$CA_BUNDLE"
  elif [[ -d $mozilla_certificates ]]; then
    awk 1 "$mozilla_certificates"/*.crt
  else
    local file
    for file in /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt /etc/ssl/ca-bundle.pem; do
      if [[ -f $file ]]; then
        cat "$file"
        return
      fi
    done
    fail "no CA certificates were found: install the package ca-certificates, or set CA_BUNDLE to a file"
  fi
}
