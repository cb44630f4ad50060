# Needs Go, make and git; the rest is built or installed by the targets themselves.
.PHONY: build run test test-upgrade test-seaweedfs check demo stack stack-down chaos disaster explore sim invariants bench race race-all soak clean

# The binary is static. So is all else, so that nothing is compiled twice; only the race detector needs C.
export CGO_ENABLED = 0
soak: export CGO_ENABLED = 1

build:      # bin/varve, which shows its commit whatever GOFLAGS says
	go build -o bin/varve -ldflags="-X github.com/varve-io/varve/services/internal/cli.commit=$$(git --git-dir=.git describe --always --dirty --abbrev=40 --exclude='*' 2>/dev/null)" ./services/varve

run:        # the service on this machine, with a short tour
	@go build -o bin/tour ./loadtest/tour && exec bin/tour

test:       # every test, against a real MinIO
	go run ./infra/testrun

test-upgrade: # the last release against this tree: stored data, a rolling upgrade, clients, APIs
	go run ./loadtest/upgrade

test-seaweedfs: # the store suite and a restore on SeaweedFS; needs micromamba, or WEED=PATH
	go test -tags=seaweedfs -count=1 -timeout=20m ./infra/seaweedfs

check:      # format, vet, linters, generated code, modules, the rules of the house
	go run ./infra/check

demo:       # the demonstration on real input
	go run ./loadtest/demo

chaos:      # three brokers under load, and all that can happen to them
	go run ./loadtest/chaos

disaster:   # a cluster loses everything but its bucket, and goes on from that
	go run ./loadtest/disaster

explore:    # every order of events that a few copies of a shard can live through
	go test -count=1 -timeout=2h -v -run='^TestExplore' ./services/internal/replica/explore -reach=1

sim:        # the core of a replica in made-up clusters, thousands of them
	go test ./services/internal/replica/sim -count=1 -timeout=2h -v -run='^TestSim$$' -seeds=5000

stack:      # MinIO and a server on it, in the background
	go run ./infra/stack up

stack-down:
	go run ./infra/stack down

invariants: # what must always hold, and which tests prove it
	go run ./infra/invariants

bench:      # what a change to the hot paths is judged by, one line a row
	@go run ./infra/bench

race:       # Varve against NATS JetStream, one line a row; flags go into ARGS
	@go -C loadtest/peers build -o ../../bin/race ./race && exec bin/race $(ARGS)

race-all:   # and against Redis and RabbitMQ, in every workload
	@go -C loadtest/peers build -o ../../bin/race ./race && exec bin/race -all $(ARGS)

soak:       # the long forms: fuzzing, and every test many times
	go run ./infra/soak

clean: stack-down
	rm -rf bin .stack varve-data
