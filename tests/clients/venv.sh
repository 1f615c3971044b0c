# shellcheck shell=bash
# The Python environment with the client libraries and pytest. To be sourced.
requirements=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)/requirements.txt
venv=${XDG_CACHE_HOME:-$HOME/.cache}/chronik/venv-clients-$(cksum <"$requirements" | cut -d' ' -f1)

install_python_clients() {
  [[ -e $venv/ready ]] ||
    { python3 -m venv "$venv" && "$venv/bin/pip" install -q -r "$requirements" && touch "$venv/ready"; }
}

pytest() { "$venv/bin/python" -B -m pytest "$@"; }
