#!/bin/sh
# Regenerates the messages of the Python and TypeScript SDKs. It needs a python3 with the packages of
# sdk/python/requirements-dev.txt, and "npm ci" in sdk/typescript.
set -eu
cd "$(dirname "$0")"
set --
for name in catalog closing consumer error feed growth job prefix push queue record stream table token whole_stream; do
    set -- "$@" "varve/v1/$name.proto"
done
mkdir -p ../typescript/src/gen
python3 -m grpc_tools.protoc -I. --python_out=../python --pyi_out=../python \
    --plugin=../typescript/node_modules/.bin/protoc-gen-es --es_out=../typescript/src/gen --es_opt=target=ts,import_extension=js "$@"
