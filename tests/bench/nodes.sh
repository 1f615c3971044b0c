# shellcheck shell=bash
# The commands that both sides of a comparison (`side` and `peer/kafka`) understand. To be sourced by a script that
# defines three functions, and then calls `main "$@"`:
#
#   configure ID   prepares the directory of a node; $dir/ID/log-dirs lists its data directories, separated by commas
#   launch ID      starts the node in the background, with its output in $dir/ID/log
#   is_ready ID    whether the node serves clients
nodes=1 dir=${TMPDIR:-/tmp}/chronik-$(basename "$0") base_port=9092 fsync=0 tls=0 wipe=0 settings=() log_dirs=()
hosts=(127.0.0.1 127.0.0.1 127.0.0.1)
# Only a node that hangs needs this many seconds to start or to stop.
patience=180

usage() {
  local name
  name=$(basename "$0")
  cat >&2 <<END
$name up [--nodes 1|3] [--fsync] [--tls] [--base-port P] [--set NAME=VALUE]...   start, and print bootstrap and pids
$name down [--wipe]       stop; --wipe deletes the data
$name pid                 the pids, separated by commas, by node id
$name kill|stop|start N   one node: SIGKILL, SIGTERM, start
Each command takes --dir D, the directory of the nodes. A cluster uses 100 ports from P on.
With --tls each node has a second listener, and up prints that as the bootstrap, and its certificate as ca.
With --log-dirs A[,B...], once for each node, up puts the data elsewhere. --wipe does not delete it there.
With --hosts A,B,C, up runs each node in the network namespace of that name, which must also be its DNS name. Not with --tls.
END
  exit 2
}

fail() {
  echo "$*" >&2
  exit 1
}

# Like `sleep`, but without a new process, which would count in the times that are measured.
pause() { read -rt "$1" <> <(:) || true; }

node_ids() {
  local path
  for path in "$dir"/[1-9]; do [[ ! -d $path ]] || echo "${path##*/}"; done
}

has_namespaces() { [[ ${hosts[0]} != 127.0.0.1 ]]; }

# Replaces this shell by a command on the host of a node.
exec_on_host() { # ID COMMAND...
  if has_namespaces; then exec ip netns exec "${hosts[$1 - 1]}" "${@:2}"; fi
  exec "${@:2}"
}

client_port() { echo "$((base_port + $1 - 1))"; }

tls_port() { echo "$(($(client_port "$1") + 20))"; }

client_listeners() {
  local listeners
  listeners=PLAINTEXT://${hosts[$1 - 1]}:$(client_port "$1")
  if ((tls)); then listeners+=,SSL://127.0.0.1:$(tls_port "$1"); fi
  echo "$listeners"
}

# Writes certificate.pem, and store.pem with its key.
create_certificate() {
  openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=broker -addext subjectAltName=IP:127.0.0.1 \
    -keyout "$dir/store.pem" -out "$dir/certificate.pem" 2>"$dir/openssl.log" || fail "$(<"$dir/openssl.log")"
  cat "$dir/certificate.pem" >>"$dir/store.pem"
}

# A zombie without other threads has closed its files. In a container it can take seconds until init reaps it.
is_running() {
  local pid status
  [[ -e $dir/$1/pid ]] && pid=$(<"$dir/$1/pid") && kill -0 "$pid" 2>/dev/null || return
  { read -rd '' status <"/proc/$pid/status"; } 2>/dev/null || true
  [[ ${status:-} != *$'State:\tZ'*$'Threads:\t1\n'* ]]
}

pids() {
  local id list=
  for id in $(node_ids); do
    if is_running "$id"; then list+=${list:+,}$(<"$dir/$id/pid"); fi
  done
  echo "$list"
}

start_node() {
  local port
  port=$(client_port "$1")
  # Another process that answers there would be taken for the node.
  if (: <>"/dev/tcp/${hosts[$1 - 1]}/$port") 2>/dev/null; then fail "port $port is in use"; fi
  launch "$1"
  echo $! >"$dir/$1/pid"
}

wait_until_ready() {
  local deadline=$((SECONDS + patience))
  until is_ready "$1"; do
    is_running "$1" || fail "node $1 has ended: $(tail -5 "$dir/$1/log")"
    ((SECONDS < deadline)) || fail "node $1 is not ready after $patience s"
    pause 0.01
  done
}

signal_node() { # ID SIGNAL
  if is_running "$1"; then kill "-$2" "$(<"$dir/$1/pid")"; fi
}

wait_until_stopped() {
  local deadline=$((SECONDS + patience))
  while is_running "$1"; do
    if ((SECONDS >= deadline)); then
      signal_node "$1" KILL
      fail "node $1 had not stopped after $patience s, and was killed"
    fi
    pause 0.02
  done
}

up() {
  local id bootstrap='' port=client_port
  [[ $nodes == [13] ]] || usage
  ((${#log_dirs[@]} == 0 || ${#log_dirs[@]} == nodes)) || usage
  if has_namespaces; then ((${#hosts[@]} == nodes && !tls)) || usage; fi
  [[ -z $(pids) ]] || fail "already up: $(pids)"
  trap '(($? == 0)) || down' EXIT
  mkdir -p "$dir"
  printf '%s\n' "$nodes $base_port" "${hosts[*]}" >"$dir/cluster"
  if ((tls)); then
    create_certificate
    settings=("ssl.keystore.location=$dir/store.pem" "${settings[@]}") port=tls_port
  fi
  for ((id = 1; id <= nodes; id++)); do
    mkdir -p "$dir/$id"
    printf '%s\n' "${settings[@]}" | sed '/^$/d' >"$dir/$id/settings"
    echo "${log_dirs[id - 1]:-$dir/$id/data}" >"$dir/$id/log-dirs"
    configure "$id"
  done
  for ((id = 1; id <= nodes; id++)); do start_node "$id"; done
  for ((id = 1; id <= nodes; id++)); do
    wait_until_ready "$id"
    bootstrap+=${bootstrap:+,}${hosts[id - 1]}:$("$port" "$id")
  done
  echo "bootstrap $bootstrap"
  echo "pids $(pids)"
  if ((tls)); then echo "ca $dir/certificate.pem"; fi
}

down() {
  local id
  for id in $(node_ids); do
    # Data that is deleted needs no clean shutdown.
    if ((wipe)); then signal_node "$id" KILL; else signal_node "$id" TERM; fi
  done
  for id in $(node_ids); do
    wait_until_stopped "$id"
    rm -f "$dir/$id/pid"
    if ((wipe)); then rm -rf "${dir:?}/$id"; fi
  done
}

main() {
  local command=${1:-} node=
  shift || usage
  while (($#)); do
    # shellcheck disable=SC2034 # A side reads `fsync`.
    case $1 in
    --nodes) nodes=${2:?} && shift ;;
    --dir) dir=${2:?} && shift ;;
    --base-port) base_port=${2:?} && shift ;;
    --set) settings+=("${2:?}") && shift ;;
    --log-dirs) log_dirs+=("${2:?}") && shift ;;
    --hosts) IFS=, read -ra hosts <<<"${2:?}" && shift ;;
    --fsync) fsync=1 ;;
    --tls) tls=1 ;;
    --wipe) wipe=1 ;;
    [1-9]) node=$1 ;;
    *) usage ;;
    esac
    shift
  done
  case $command/$node in
  up/) up ;;
  down/) down ;;
  pid/) pids ;;
  kill/?) signal_node "$node" KILL && wait_until_stopped "$node" ;;
  stop/?) signal_node "$node" TERM && wait_until_stopped "$node" ;;
  start/?)
    { read -r nodes base_port && read -ra hosts; } <"$dir/cluster"
    start_node "$node"
    wait_until_ready "$node"
    ;;
  *) usage ;;
  esac
}
