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

# Appends a sample to the file that SAMPLES names, if it is set.
record() { # CASE METRIC SIDE VALUE
  [[ -z ${SAMPLES:-} ]] || printf '{"case":"%s","metric":"%s","side":"%s","value":%s}\n' "$@" >>"$SAMPLES"
}

# Prints a number or a list of numbers of the JSON line on standard input.
field() { sed -n "s/.*\"$1\":\(\[[0-9,]*\]\|[0-9.]*\).*/\1/p"; } # NAME

# Repeats a command that runs `bench leader`, until each partition has three replicas in its ISR. Returns 1 if SECONDS
# reaches the deadline first.
wait_until_in_sync() { # DEADLINE COMMAND...
  until [[ $("${@:2}") == *'"in_sync":3'* ]]; do
    ((SECONDS < $1)) || return 1
    sleep 0.1
  done
}

# Removes Kafka and Chronik from the subdirectories of these names, and then the directory.
remove_both_sides() { # DIRECTORY
  "$kafka" down --dir "$1/kafka" --wipe
  "$side" down --dir "$1/chronik" --wipe
  rm -rf "$1"
}
