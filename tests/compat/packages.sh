# shellcheck shell=bash
# Installs the libraries that a test needs into a folder. A folder is filled again when its list of packages or the
# language's version has changed. Source this file.
#
#   python_packages FOLDER PACKAGE…     a virtual environment
#   node_packages FOLDER PACKAGE…       FOLDER/node_modules

python_packages() {
  local wanted
  wanted="$(python3 --version) ${*:2}"
  [ "$(cat "$1/installed" 2> /dev/null)" != "$wanted" ] || return 0
  python3 -m venv --clear "$1" &&
    "$1/bin/pip" install -q --disable-pip-version-check "${@:2}" >&2 &&
    echo "$wanted" > "$1/installed"
}

node_packages() {
  local wanted
  wanted="$(node --version) ${*:2}"
  [ "$(cat "$1/node_modules/.installed" 2> /dev/null)" != "$wanted" ] || return 0
  rm -rf "$1"/{node_modules,package.json,package-lock.json}
  mkdir -p "$1" &&
    npm install --prefix "$1" --loglevel error --no-audit --no-fund "${@:2}" >&2 &&
    echo "$wanted" > "$1/node_modules/.installed"
}
