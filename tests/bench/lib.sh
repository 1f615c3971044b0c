# shellcheck shell=bash disable=SC2034
# What the benchmarks share: the sides, the broker's binary and the load generator. To be sourced.
benchmarks=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
side=$benchmarks/side
kafka=$benchmarks/peer/kafka
binary=${CHRONIK_BIN:-${CARGO_TARGET_DIR:-$benchmarks/../../target}/release/chronik}
cache=${XDG_CACHE_HOME:-$HOME/.cache}/chronik
tools=$cache/bench

# Builds the programs `bench` and `compare` into $tools.
build_tools() { go build -C "$benchmarks/peer" -buildvcs=false -o "$tools/" ./cmd/...; }
