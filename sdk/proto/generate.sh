#!/bin/sh
# Regenerates the Go code of the protobuf files next to this script and of the peers'
# services, and lints them. Tools come from tools.mod, pinned, unless "make deps" has
# installed buf. Needs no network once they are cached.
#
#   generate.sh           lint, then generate
#   generate.sh lint      lint only
#   generate.sh breaking [REF]   compare with the files as of a git reference (default main)
set -eu
cd "$(dirname "$0")/../.."
program=$(go run ./infra/ci/deps -find-buf)
[ -n "$program" ] || program=$(go tool -modfile=sdk/proto/tools.mod -n buf)
buf() { command "$program" "$@"; }
peers=services/internal/cluster/peerpb
case "${1:-generate}" in
lint) buf lint --config "$peers/buf.yaml" ;;
breaking)
    old=$(mktemp -d)
    trap 'rm -rf "$old"' EXIT
    git archive "${2:-main}" sdk/proto | tar -x -C "$old"
    if git cat-file -e "${2:-main}:$peers" 2>/dev/null; then
        git archive "${2:-main}" "$peers" | tar -x -C "$old"
    else # Release 0.5.0 keeps the peers' files with the public ones.
        mkdir -p "$old/$peers"
        mv "$old"/sdk/proto/varve/v1/*peer.proto "$old/$peers"
    fi
    buf breaking --config "$peers/buf.yaml" --against "$old" --against-config "$peers/buf.yaml"
    ;;
generate)
    buf lint --config "$peers/buf.yaml"
    buf generate sdk/proto --template sdk/proto/buf.gen.yaml
    buf generate --config "$peers/buf.yaml" --path "$peers" --template "$peers/buf.gen.yaml"
    ;;
*)
    echo "usage: generate.sh [generate|lint|breaking [REF]]" >&2
    exit 2
    ;;
esac
