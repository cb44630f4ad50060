# The targets need Go, make and git. Those marked "deps" also need the programs that `make deps` installs.
# services/docs/contributing.md describes them.
.PHONY: build run deps test test-all test-minio test-versity test-clients test-race test-model test-cost test-bench test-short test-system test-upgrade test-seaweedfs test-deploy test-console test-kafka test-http test-sdks dist image image-minio check stack stack-down chaos explore sim invariants bench compare soak clean

# The binary is static. Everything else is built the same way to share the build cache. Only the race detector needs cgo.
export CGO_ENABLED = 0
# With -trimpath, all checkouts and the released binary share that cache too.
override GOFLAGS := -trimpath $(filter-out -trimpath,$(or $(GOFLAGS),$(shell go env GOFLAGS)))
export GOFLAGS

# `make check` runs vet, so the tests do not: it would analyze every dependency again.

build:          # Build bin/varve, with the commit in its version.
	go build -o bin/varve -ldflags="-X github.com/varve-io/varve/services/internal/cli.commit=$$(git --git-dir=.git describe --always --dirty --abbrev=40 --exclude='*' 2>/dev/null)" ./services/varve

dist:           # Build archives, Debian packages, the SDKs and checksums in bin/dist. Pass flags in ARGS.
	go run ./infra/deploy/build $(ARGS) dist

image:          # Build the container image localhost/varve:dev with docker or podman. Pass flags in ARGS.
	go run ./infra/deploy/build $(ARGS) image

image-minio:    # Build the MinIO image of the compose file from source.
	go run ./infra/deploy/build $(ARGS) minio

run:            # Start a server on this machine and show a short tour.
	@go build -o bin/tour ./loadtest/tour && exec bin/tour

deps:           # Install the programs that tests need, such as a C compiler, FUSE and podman, if they are missing.
	go run ./infra/ci/deps $(PROGRAMS)

test:           # Run every test that needs only Go. Pass flags in ARGS, such as -shuffle.
	go run ./infra/ci/testrun $(ARGS)

test-all:       # Run make deps, and then every check and every test target in full (root).
	.ci/run all

test-minio:     # Run the tests that need MinIO. It is built from source unless make deps has installed it.
	go run ./infra/ci/testrun -tags=minio $(ARGS)

test-versity:   # Build the Versity S3 Gateway, and run the object store tests on it.
	go run ./infra/ci/testrun -tags=minio,versity -run=Versity $(ARGS) ./infra/store ./tiering/bucket/s3

test-race:      # Run every package with goroutines under the race detector, at reduced sizes (deps).
	go run ./infra/ci/testrun -race $(ARGS)

test-model:     # Check random histories against a model, in memory and on three processes. Pass flags in ARGS.
	go test -vet=off ./services/internal/test/model -count=1 -timeout=10h -v -seeds=50 -process-seeds=1 -process-steps=20 $(ARGS)

test-cost:      # Compare the work of the main operations with a committed table. ARGS=-update rewrites the table.
	go test -vet=off -tags=cost -count=1 ./services/internal/test/cost $(ARGS)

test-bench:     # Run every benchmark once at a tiny size, to show that it still works (deps). Name some in ARGS.
	go run ./infra/bench -tiny $(ARGS)

test-short:     # Run the tests of the quick packages, at reduced sizes.
	go run ./infra/ci/testrun -short $(ARGS)

test-system:    # Run the tests that need FUSE, strace or other programs (deps).
	go run ./infra/ci/testrun -system -jobs 2 $(ARGS)

test-upgrade:   # Check the stored data of every release, the upgrade, and the clients and examples of the last one (deps).
	go run ./loadtest/upgrade $(ARGS)

test-seaweedfs: # Run the object store tests and a restore on SeaweedFS (deps).
	go test -vet=off -tags=seaweedfs -count=1 -timeout=20m ./infra/store/seaweedfs

test-deploy:    # Run the Debian package, the image, the compose file and the Helm chart (deps, root).
	go test -vet=off -tags=deploy,system -count=1 -timeout=30m ./infra/deploy

test-console:   # Drive the web console in Chromium against three brokers, and lint all JavaScript (deps).
	go test -vet=off -tags=web,system -count=1 -parallel=4 -timeout=40m -run='^Test(Console|Lint)' ./loadtest/system/web

test-kafka:     # Run real Kafka clients, Kafka Connect and Kafka Streams against the binary (deps).
	go -C loadtest/peers test -vet=off -tags=kafka,system -count=1 -parallel=8 -timeout=40m ./kafka

test-http:      # Run the Durable Streams conformance suite, its client and Chromium against the binary (deps).
	go test -vet=off -tags=web,system -count=1 -parallel=4 -timeout=40m -run='^TestHTTP' ./loadtest/system/web

test-sdks:      # Lint, build and install the Python and TypeScript SDKs, and run all SDKs through faults and proxies (deps).
	go test -vet=off -tags=web,system -count=1 -parallel=6 -timeout=40m -run='^TestSDK' ./loadtest/system/web

test-clients:   # Run a sample of test-kafka and test-sdks, and lint the SDKs and all JavaScript (deps).
	go -C loadtest/peers test -vet=off -tags=kafka,system -count=1 -parallel=4 -run='^TestClients$$/^(librdkafka|franz-go|kafkajs)$$/three' ./kafka
	go test -vet=off -tags=web,system -count=1 -parallel=6 -run='^TestSDKs$$/^secured$$' ./loadtest/system/web
	go test -vet=off -tags=web,system -count=1 -run='^Test(SDKSources|Lint|ConsoleTypes)' ./loadtest/system/web

check:          # Check formatting, vet, linters, modules, generated code and import rules (deps).
	go run ./infra/ci/check $(ARGS)

chaos:          # Inject faults into three and five brokers under load, and restore lost clusters (deps).
	go run ./loadtest/chaos

explore:        # Check every order of events among a few replicas of a shard.
	go test -vet=off -count=1 -timeout=2h -v -run='^TestExplore' ./services/internal/replica/explore -reach=1

sim:            # Run the replication protocol in 5,000 simulated clusters.
	go test -vet=off ./services/internal/replica/sim -count=1 -timeout=2h -v -run='^TestSim$$' -seeds=5000

stack:          # Start MinIO and a server in the background.
	go run ./infra/stack up

stack-down:
	go run ./infra/stack down

invariants:     # List the invariants and run the tests that cover them (deps).
	go run ./infra/ci/invariants

bench:          # Run the benchmarks and compare each result with its target (deps).
	@go run ./infra/bench

compare:        # Compare Varve with Apache Kafka, NATS JetStream, Ursula and Electric. Installs strace, Java and Maven, and needs cargo. Pass flags in ARGS.
	@go run ./infra/ci/deps strace jdk maven
	@go -C loadtest/peers build -o ../../bin/race ./race && exec bin/race $(ARGS)

soak:           # Run fuzzing, the long forms of tests, and every test many times (deps, root). Installs containerd.
	@go run ./infra/ci/deps kubectl containerd cni busybox
	go run ./infra/ci/soak $(ARGS)

clean: stack-down
	rm -rf bin .stack varve-data
