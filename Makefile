# `make help` lists the targets.
SHELL   := /bin/bash -o pipefail
COMMIT   = $(shell git describe --always --exclude='*' --abbrev=8 --dirty=.dirty 2>/dev/null)
VERSION ?= $(shell cat internal/base/buildinfo/VERSION)$(addprefix +,$(COMMIT))
ENGINE   = env=$$(scripts/setup compiler git docker engines postgres bind prometheus $(ALSO)) && eval "$$env" &&
.DEFAULT_GOAL := help
PREFIX  ?= /usr/local
BIN     := bin/kontiki
# The race detector slows password hashing and xz down many times, so those packages are not instrumented. It also sleeps
# for a second when a process exits, which adds up in tests that start processes. make lint runs go vet.
NORACE  := $(addprefix golang.org/x/crypto/,scrypt argon2 blowfish) github.com/ulikunitz/xz/...
RACE     = GORACE=atexit_sleep_ms=0 go test -race -vet=off $(NORACE:%=-gcflags=%=-race=false)
CROSS   := CGO_ENABLED=0 go build -trimpath -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' -o /dev/null ./cmd/kontiki
SYSTEM  := ^TestSystem[A-Z]
COUNT   ?= 30
.PHONY: help build install package cross test test-system flakes demo screenshots bench faults sim cover lint fmt clean

help: ## list the targets
	@sed -nE 's/^([a-z-]+):.*## (.*)/\1\t\2/p' Makefile | expand -t 13

build: ## build bin/kontiki, one static binary
	@command -v go >/dev/null || { echo "Kontiki is built with Go 1.26, and there is none in PATH: see https://go.dev/doc/install"; exit 1; }
	CGO_ENABLED=0 go build -trimpath -tags nomsgpack,grpcnotrace -ldflags '-s -w -X kontiki/internal/base/buildinfo.Version=$(VERSION)' -o $(BIN) ./cmd/kontiki

install: ## install kontiki, its man pages and shell completions under PREFIX (default /usr/local)
	@if command -v go >/dev/null || [[ ! -x bin/kontiki ]]; then $(MAKE) --no-print-directory build; else echo "no Go in PATH: installing bin/kontiki as it was built"; fi
	install -D -m 755 bin/kontiki "$(DESTDIR)$(PREFIX)/bin/kontiki"
	packaging/share bin/kontiki "$(DESTDIR)$(PREFIX)/share"
	@[[ -n "$(DESTDIR)" || ":$$PATH:" == *":$(PREFIX)/bin:"* ]] || echo 'add it to your PATH: export PATH=$(PREFIX)/bin:$$PATH'

package: build ## build Debian packages and archives for Linux, CLI archives for macOS and Windows, and SHA256SUMS in bin
	GOARCH=amd64 $(MAKE) --no-print-directory build BIN=bin/package/amd64/kontiki
	GOARCH=arm64 $(MAKE) --no-print-directory build BIN=bin/package/arm64/kontiki
	GOOS=darwin GOARCH=amd64 $(MAKE) --no-print-directory build BIN=bin/package/darwin_amd64/kontiki
	GOOS=darwin GOARCH=arm64 $(MAKE) --no-print-directory build BIN=bin/package/darwin_arm64/kontiki
	GOOS=windows GOARCH=amd64 $(MAKE) --no-print-directory build BIN=bin/package/windows_amd64/kontiki.exe
	packaging/package $(VERSION) bin/kontiki bin amd64 arm64 darwin_amd64 darwin_arm64 windows_amd64

# The binaries are discarded, so optimization and debug information are turned off to save time.
cross: ## check that the CLI compiles and links for macOS and Windows
	GOOS=darwin GOARCH=arm64 $(CROSS)
	GOOS=windows GOARCH=amd64 $(CROSS)

# The slowest packages are listed first, so that they start first. make lint runs the test in systemtest/apidiff.
test: ALSO := chromium
test: ## the quick and slow tests with the race detector, including an end-to-end test of each feature
	$(ENGINE) $(RACE) -count=1 -p 2 -timeout 30m -skip '$(SYSTEM)|^TestPublicPackagesStayCompatible$$' ./systemtest ./node ./internal/engine/docker ./...

test-system: ALSO := chromium newer debian haproxy
test-system: ## the system tests with the race detector: crashes, partitions, upgrades, packages and the manual
	$(ENGINE) $(RACE) -count=1 -p 2 -timeout 60m -run '$(SYSTEM)' ./systemtest $$(grep -rl --include='*_test.go' '^func TestSystem[A-Z]' . | xargs dirname)

flakes: ## repeat the quick tests 30 times (COUNT=n), shuffled, with the race detector
	scripts/setup compiler && $(RACE) -short -shuffle=on -count=$(COUNT) -timeout 0 ./...

demo: build ## nodes, a redeploy, a killed leader, HTTPS and, with Docker, containers and a Compose application; no failed request (KEEP=1 leaves it running)
	@go build -o bin/pebble github.com/letsencrypt/pebble/v2/cmd/pebble
	@CGO_ENABLED=0 go build -o examples/compose/counter ./examples/compose
	@env=$$(scripts/setup look) && eval "$$env" && bin/kontiki demo --compose examples/compose $(if $(filter 1,$(KEEP)),--keep)

screenshots: ## retake the screenshots in docs/images, using a temporary cluster
	env=$$(scripts/setup chromium) && eval "$$env" && go test -tags screenshots -count=1 -v -run '^TestScreenshots' ./systemtest

bench: ALSO := web chromium debian haproxy compose restic runtimes
bench: ## run the benchmarks, each beside its baseline
	$(ENGINE) go test -tags bench -count=1 -p 1 -timeout 2h -v -run '^TestBench' ./...

faults: ALSO := chromium newer debian haproxy emulator wine kernel images runtimes
faults: ## the system tests in full: kill nodes at every fault point of every source, damage their files and containers, disturb engines, stop and start Postgres at random (KONTIKI_SEED=n repeats a run), fill disks; `make test-system` has a sample
	KONTIKI_FAULTS=all go test -count=1 -v ./fsm -run '^Test(The|System)ReleasedVersion'
	KONTIKI_FAULTS=all go test -count=1 ./fsm -run '^TestAnyCommandsKeepTrackOfVolumeData'
	$(ENGINE) KONTIKI_FAULTS=all go test -count=1 -timeout 90m -v ./internal/engine/docker -run '^TestSystemImagesOnNewerEngines'
	$(ENGINE) CGO_ENABLED=0 go test -tags faults -count=1 -timeout 30m -v ./internal/network/router -run '^TestKernelWireGuard'
	$(ENGINE) go test -tags faults -count=1 -timeout 30m -v ./internal/engine/docker -run '^TestICCIsolatesBuildSteps'
	go test -tags faults -count=1 -v ./internal/volume/snapshot -run '^TestSnapshotDoesNotHideWriteErrors'
	$(ENGINE) KONTIKI_FAULTS=all go test -tags faults -count=1 -timeout 8h -v ./systemtest

sim: ## simulated clusters under random kills, pauses, cuts and partitions (SEED=n replays one)
	go test -count=1 -timeout 15m ./systemtest/sim -run '^TestSimulation' $(if $(SEED),-v -args -seed $(SEED) -trace,-args -seeds 200)

cover: ## check that the core packages have at least 85 % of their statements tested
	$(ENGINE) scripts/cover 85 fsm cluster internal/reconcile internal/agent

lint: ## gofmt, go vet, staticcheck, and apidiff against the released versions
	@files=$$(gofmt -l .); [[ -z $$files ]] || { echo "not formatted, run make fmt:"; echo "$$files"; exit 1; }
	go vet -tags 'bench faults' ./... && go tool staticcheck ./...
	go test -count=1 ./systemtest/apidiff

fmt: ## format the Go files
	gofmt -w .

clean: ## remove what was built
	rm -rf bin cover.out
