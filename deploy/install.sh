#!/bin/sh
# Verifies the checksum of the archive next to this script and installs the binary from it.
#
#   sh install.sh [DIRECTORY]      default: ~/.local/bin
#
# It downloads nothing, needs only write access to the directory, and changes nothing else.
set -eu
from="$(cd "$(dirname "$0")" && pwd)"
mkdir -p "${1:-$HOME/.local/bin}"
into="$(cd "${1:-$HOME/.local/bin}" && pwd)"

fail() {
    printf 'install.sh: %s\n' "$*" >&2
    exit 1
}

case "$(uname -s)" in
Darwin) system=macos checksum="shasum -a 256" ;;
*) system=linux checksum=sha256sum ;;
esac

cd "$from"
name="$(sed -n "s/^[0-9a-f]*  \(stevedore-.*-$(uname -m)-$system\.tar\.gz\)$/\1/p" SHA256SUMS)"
[ -n "$name" ] || fail "$from/SHA256SUMS names no archive for this machine ($(uname -m), $(uname -s))"
grep -F "  $name" SHA256SUMS | $checksum --check --status ||
    fail "$from/$name is missing or damaged: download it and SHA256SUMS again"

new="$into/.stevedore-$$"
trap 'rm -f "$new"' EXIT
tar -xzOf "$name" "${name%.tar.gz}/stevedore" >"$new"
chmod 755 "$new"
version="$("$new" --version)" || fail "the program does not run on this system"
mv -f "$new" "$into/stevedore"
echo "$version is in $into"
case ":$PATH:" in
*":$into:"*) ;;
*) echo "To run it by its name: export PATH=\"$into:\$PATH\"" ;;
esac
