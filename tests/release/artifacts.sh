# shellcheck shell=bash disable=SC2154
# Checks of the pushed images and charts, and of the files in $out. Sourced by `run`.

cpu_of() { if [[ $1 = amd64 ]]; then echo x86_64; else echo aarch64; fi; }

# emulator_for ARCHITECTURE: prints the command that runs its binaries here.
emulator_for() { if [[ $(cpu_of "$1") = "$(uname -m)" ]]; then echo env; else echo "qemu-$(cpu_of "$1")"; fi; }

# Every file is listed, and is unchanged.
checksums() (
  cd "$out" && sha256sum --check --strict SHA256SUMS &&
    diff <(cut -c 67- SHA256SUMS | sort) <(find . -maxdepth 1 -type f ! -name SHA256SUMS -printf '%P\n' | sort)
)

# It has the crates of all three binaries, and none that only tests use.
sbom() {
  jq --exit-status --arg version "$version" '[.components[].name] as $names
    | .bomFormat == "CycloneDX" and .metadata.component.version == $version
      and ["chronik-broker", "chronik-operator", "kubectl-chronik", "raft", "kube", "ring"] - $names == []
      and $names - ["rdkafka", "proptest"] == $names
      and all(.components[]; .purl | startswith("pkg:cargo/"))' "$out/chronik-$version.cdx.json"
}

# names_pushed_images FILE
names_pushed_images() {
  diff <(grep -E ' image: [^ ]|value: .*chronik:' "$1" | awk '{ print $NF }' | sort) \
    <(printf '%s\n' "$REGISTRY/chronik-operator:$version" "$REGISTRY/chronik:$version" | sort)
}

charts() {
  local chart
  for chart in chronik-operator chronik-cluster; do
    helm pull --plain-http "oci://$REGISTRY/charts/$chart" --version "$version" --destination "$work" &&
      cmp "$work/$chart-$version.tgz" "$out/$chart-$version.tgz" && helm lint --strict "$work/$chart-$version.tgz" ||
      return
  done
  helm template chronik "$work/chronik-operator-$version.tgz" >"$work/rendered" && names_pushed_images "$work/rendered"
}

install_manifest() {
  local crds=(crds/*.chronik.io.yaml)
  names_pushed_images "$out/install.yaml" &&
    [[ $(grep -cx 'kind: CustomResourceDefinition' "$out/install.yaml") = "${#crds[@]}" ]] &&
    grep -x 'kind: Namespace' "$out/install.yaml"
}

index() { # NAME
  skopeo inspect --raw --tls-verify=false "docker://$REGISTRY/$1:$version" | tee /dev/stderr |
    jq --exit-status --arg wanted "${architectures[*]}" '.mediaType == "application/vnd.oci.image.index.v1+json"
      and all(.manifests[]; .platform.os == "linux" and .mediaType == "application/vnd.oci.image.manifest.v1+json")
      and ([.manifests[].platform.architecture] | join(" ")) == $wanted'
}

# image NAME ARCHITECTURE: pulls it, unpacks it into $work/NAME-ARCHITECTURE, and checks it.
image() {
  local pulled=$work/pulled-$1-$2 tree=$work/$1-$2 layer
  local bundle=$tree/etc/ssl/certs/ca-certificates.crt
  skopeo --override-arch "$2" copy --quiet --src-tls-verify=false "docker://$REGISTRY/$1:$version" "dir:$pulled" &&
    mkdir "$tree" || return
  for layer in $(jq --raw-output '.layers[].digest' "$pulled/manifest.json"); do
    tar -xf "$pulled/${layer#sha256:}" -C "$tree" || return
  done
  skopeo inspect --config "dir:$pulled" | tee /dev/stderr |
    jq --exit-status --arg name "$1" --arg architecture "$2" --arg version "$version" --arg source "$SOURCE_URL" '
      def oci(key): .config.Labels["org.opencontainers.image." + key];
      .architecture == $architecture and .config.User == "65532:65532" and .config.Entrypoint == ["/" + $name]
      and oci("title") == $name and oci("version") == $version and oci("source") == $source
      and oci("licenses") == "Apache-2.0" and (oci("revision") | test("^[0-9a-f]{40}"))' &&
    # Mozilla's certificates and no others, for every user.
    diff <(sort "$bundle") <(sort /usr/share/ca-certificates/mozilla/*.crt) &&
    (($(grep -c 'BEGIN CERTIFICATE' "$bundle") > 100)) && [[ $(stat -c %a "$bundle") = 644 ]] &&
    "$(emulator_for "$2")" "$tree/$1" --version | grep -xF "$1 ${version%-git.*}"
}

# Without their symbols, which an image with a dynamically linked binary lacks.
is_same_program() { # ARCHITECTURE FILE FILE
  local strip=strip
  [[ $(cpu_of "$1") = "$(uname -m)" ]] || strip=$(cpu_of "$1")-linux-gnu-strip
  "$strip" -o "$work/first" "$2" && "$strip" -o "$work/second" "$3" && cmp "$work/first" "$work/second"
}

packages() { # ARCHITECTURE
  local deb=$out/chronik_${version}_$1.deb tree=$work/packages-$1
  mkdir -p "$tree/archive" && dpkg-deb --extract "$deb" "$tree/deb" &&
    tar -xzf "$out/chronik-$version-$(cpu_of "$1")-unknown-linux-gnu.tar.gz" -C "$tree/archive" --strip-components=1 &&
    [[ $(dpkg-deb --field "$deb" Architecture) = "$1" && $(dpkg-deb --field "$deb" Version) = "${version//-/\~}" ]] &&
    cmp "$tree/deb/usr/bin/chronik" "$tree/archive/bin/chronik" &&
    is_same_program "$1" "$tree/deb/usr/bin/chronik" "$work/chronik-$1/chronik" &&
    ls "$tree"/{deb/usr,archive}/share/man/man1/chronik-topic-create.1.gz
}

# unpack_plugin OS ARCHITECTURE DIRECTORY: also checks the archive's entry in the krew manifest.
unpack_plugin() {
  local name=kubectl-chronik-$version-$1-$2.tar.gz
  mkdir "$3" && tar -xzf "$out/$name" -C "$3" && [[ -s $3/LICENSE && -x $3/kubectl-chronik ]] &&
    grep -A 2 -F "{os: $1, arch: $2}" "$out/krew-chronik.yaml" | tail -n 2 | awk '{ print $2 }' |
    diff - <(printf '%s\n"%s"\n' "$DOWNLOAD_URL/$name" "$(sha256sum <"$out/$name" | cut -d ' ' -f 1)")
}

plugin() { # ARCHITECTURE
  unpack_plugin linux "$1" "$work/plugin-$1" &&
    "$(emulator_for "$1")" "$work/plugin-$1/kubectl-chronik" --help | grep bundle
}

extra_plugin() {
  unpack_plugin darwin arm64 "$work/plugin-darwin" && cmp README.md "$work/plugin-darwin/kubectl-chronik"
}

binaries_are_static() { # ARCHITECTURE
  local binary headers
  for binary in "$work/chronik-$1/chronik" "$work/chronik-operator-$1/chronik-operator" \
    "$work/plugin-$1/kubectl-chronik"; do
    headers=$(LC_ALL=C readelf --program-headers --dynamic "$binary") &&
      [[ $headers != *INTERP* && $headers != *NEEDED* ]] || return
  done
}

# The binary of the pulled image is broker and client, under qemu if it is for another architecture.
broker_passes_record() { # ARCHITECTURE
  local bin=$work/bin-$1 alone=(unshare --net)
  if ((EUID != 0)); then alone+=(--map-root-user); fi
  mkdir "$bin" &&
    printf '#!/bin/sh\nexec %s "%s" "$@"\n' "$(emulator_for "$1")" "$work/chronik-$1/chronik" >"$bin/chronik" &&
    chmod +x "$bin/chronik" &&
    PATH=$bin:$PATH timeout 5m "${alone[@]}" tests/package/send-and-read 1 chronik start --data-dir "$work/data-$1"
}
