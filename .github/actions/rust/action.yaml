name: Rust
description: Installs the version of Rust that Cargo.toml names, and restores the compiled dependencies.

inputs:
  packages:
    description: Ubuntu packages to install
    default: ""
  cache:
    description: Whether to use the cache. Releases don't.
    default: "true"

runs:
  using: composite
  steps:
    - if: inputs.packages != ''
      shell: bash
      env:
        PACKAGES: ${{ inputs.packages }}
      run: sudo apt-get update -q && xargs sudo apt-get install -qy <<<"$PACKAGES"
    - shell: bash
      run: |
        version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
        rustup toolchain install "$version" --profile minimal --component clippy,rustfmt
        rustup default "$version"
    - if: inputs.cache == 'true'
      uses: Swatinem/rust-cache@v2
