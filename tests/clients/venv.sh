# shellcheck shell=bash
# The Python environment with the client libraries and pytest. To be sourced.
# shellcheck source=tests/python.sh
. "$(dirname "${BASH_SOURCE[0]}")/../python.sh"
requirements=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)/requirements.txt
venv=$(venv_path clients "$(<"$requirements")")

install_python_clients() { install_venv "$venv" -r "$requirements"; }

pytest() { "$venv/bin/python" -B -m pytest "$@"; }
