#!/bin/sh
# Creates the certificates, the root token and MinIO's password for compose.yaml, and keeps those
# that exist. It needs varve in PATH.
set -eu
cd "$(dirname "$0")"
umask 077
command -v varve >/dev/null || { echo "varve is not in PATH: run go install ./services/varve" >&2; exit 1; }

mkdir -p secrets
if [ ! -e secrets/ca.crt ]; then
	varve cert init --dir secrets \
		--broker b1=b1,localhost,127.0.0.1 --broker b2=b2,localhost,127.0.0.1 --broker b3=b3,localhost,127.0.0.1
fi
[ -s secrets/root-token ] || varve token generate >secrets/root-token
if ! grep -qs '^MINIO_PASSWORD=' .env; then
	echo "MINIO_PASSWORD=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')" >>.env
fi

# The containers run as another user, who must read what is mounted. Other users of this machine
# cannot, because they cannot enter secrets/.
chmod 700 secrets
chmod -R a+rX secrets/b1 secrets/b2 secrets/b3 secrets/root-token

echo "After \"docker compose up -d\", connect with:"
echo "  export VARVE_SERVER=localhost:4400,localhost:4410,localhost:4420 VARVE_CA='$PWD/secrets/ca.crt' VARVE_TOKEN_FILE='$PWD/secrets/root-token'"
