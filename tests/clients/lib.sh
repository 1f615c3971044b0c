# shellcheck shell=bash
# Functions of the client tests: start a broker on a free port, run and count steps, print a summary. To be sourced.
set -uo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(cd "$here/../.." && pwd)
side=$root/tests/bench/side
export CHRONIK_BIN=${CHRONIK_BIN:-${CARGO_TARGET_DIR:-$root/target}/debug/chronik}
work=$(mktemp -d)
background=()

# free_port COUNT: prints the first of so many ports in a row on which nothing listens.
free_port() {
  local first=$((20000 + RANDOM % 10000)) port
  for ((port = first; port < first + $1; port++)); do
    if { : <>"/dev/tcp/127.0.0.1/$port"; } 2>/dev/null; then first=$((port + 1)); fi
  done
  echo "$first"
}

# A cluster has a range of 100 ports. The eight ranges above this broker's are for tests with a cluster of their own.
start_broker() {
  base_port=$(free_port 900)
  "$side" up --dir "$work/broker" --base-port "$base_port" >"$work/up" || { cat "$work/up"; exit 1; }
  # shellcheck disable=SC2034 # The scripts use it.
  bootstrap=$(sed -n 's/^bootstrap //p' "$work/up")
}

finish() {
  local group broker
  # With SIGINT, pytest stops the brokers that it has started.
  for group in "${background[@]}"; do kill -INT -- "-$group" 2>/dev/null; done
  wait_for_background
  for broker in "$work/broker" "$work/registry"; do [[ ! -e $broker ]] || "$side" down --dir "$broker" --wipe; done
  rm -rf "$work"
}
trap finish EXIT
: >"$work/results"

# in_background COMMAND...: runs the command in a process group of its own, which `finish` can end as a whole.
in_background() {
  set -m
  "$@" </dev/null &
  background+=("$!")
  set +m
}

# Not for other jobs, such as a server that the script has started.
wait_for_background() {
  ((${#background[@]} == 0)) || wait "${background[@]}"
  background=()
}

# step NAME COMMAND...: runs the command as a step, which passes if the exit code is 0. Steps may run at the same time.
step() {
  local name=$1 log=$work/step-$BASHPID.log started=$SECONDS
  if "${@:2}" >"$log" 2>&1; then
    echo pass >>"$work/results"
    echo "pass $name ($((SECONDS - started)) s)"
  else
    echo fail >>"$work/results"
    printf 'FAIL %s\n%s\n' "$name" "$(tail -200 "$log")"
    return 1
  fi
}

skip() { # NAME REASON
  echo skip >>"$work/results"
  echo "skip $1: $2"
  if [[ ${CHRONIK_SKIPPED:-} ]]; then echo "tests/clients, $1: $2" >>"$CHRONIK_SKIPPED"; fi
}

# needs NAME PROGRAM...: whether all programs are installed. Reports NAME as skipped if not.
needs() {
  local program
  for program in "${@:2}"; do
    command -v "$program" >/dev/null || { skip "$1" "$program is not installed"; return 1; }
  done
}

count() { grep -cx "$1" "$work/results"; }

# Waits for the steps in the background. Fails if a step has failed.
print_summary() {
  wait_for_background
  echo "$(count pass) passed, $(count fail) failed, $(count skip) skipped"
  (($(count fail) == 0))
}
