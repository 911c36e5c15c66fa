# shellcheck shell=bash
# What the scripts that build packages share. An architecture has Debian's name: amd64, arm64, or armhf for ARMv7.

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
target=${CARGO_TARGET_DIR:-$root/target}
version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$root/Cargo.toml" | head -1)
native=$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/; s/armv[78]l/armhf/')
output=${OUTPUT:-$target/packages}
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$root" log -1 --format=%ct 2> /dev/null || date +%s)}
export SOURCE_DATE_EPOCH
umask 022
mkdir -p "$output"
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT

fail() {
  echo "$0: $*" >&2
  exit 1
}

need() { command -v "$1" > /dev/null || fail "$1 is missing; install the package $2"; }

# Builds the program for an architecture, unless PROGRAM names one. It sets `program`, the prefix `cross` of the C compiler's
# tools, and the array `run`, which starts the program on this machine. A second argument `musl` makes the program static.
build_program() {
  local cpu abi='' triple flags=() folder=dist
  case $1 in
    amd64) cpu=x86_64 ;;
    arm64) cpu=aarch64 ;;
    armhf) cpu=arm abi=eabihf ;;
    *) fail "the architecture must be amd64, arm64 or armhf, not $1" ;;
  esac
  cross='' run=() triple=${cpu/%arm/armv7}-unknown-linux-${2:-gnu}$abi
  [ "$1${2:-}" = "$native" ] || folder=$triple/dist flags=(--target "$triple")
  if [ "$1" != "$native" ]; then
    cross=$cpu-linux-gnu$abi- run=("qemu-$cpu" -L "/usr/$cpu-linux-gnu$abi")
    flags+=(--config "target.$triple.linker='${cross}gcc'")
    need "${cross}gcc" "gcc-${cpu/_/-}-linux-gnu$abi"
    need "qemu-$cpu" qemu-user
  fi
  program=${PROGRAM:-$target/$folder/tidemark}
  # The program has no dates, but a new one would make cargo compile most of it again.
  [ -n "${PROGRAM:-}" ] || (cd "$root" && env -u SOURCE_DATE_EPOCH cargo build --profile dist --locked "${flags[@]}")
  run+=("$program")
  [ "$("${run[@]}" --version)" = "tidemark $version" ] || fail "$program is not Tidemark $version for $1"
}

# Installs the program without its symbols.
install_program() { install -D --strip --strip-program="${cross}strip" "$program" "$1/usr/bin/tidemark"; }
