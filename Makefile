# `make help` lists the targets.
SHELL   := /bin/bash -o pipefail
COMMIT   = $(shell git describe --always --exclude='*' --abbrev=8 --dirty=.dirty 2>/dev/null)
VERSION ?= $(shell cat internal/base/buildinfo/VERSION)$(addprefix +,$(COMMIT))
TAGS    := nomsgpack,grpcnotrace
# The linters, and the programs that tests build, use the flags of make build. The dependencies are then compiled only once.
AS_BUILD = export GOFLAGS="$$(go env GOFLAGS) -trimpath -tags=$(TAGS)" &&
ENGINE   = $(AS_BUILD) env=$$(scripts/setup compiler git docker engines postgres bind prometheus $(ALSO)) && eval "$$env" &&
.DEFAULT_GOAL := help
PREFIX  ?= /usr/local
BIN     := bin/kontiki
# The race detector slows password hashing and xz down many times, so those packages are not instrumented. It also sleeps
# for a second when a process exits, which adds up in tests that start processes. make lint runs go vet.
NORACE  := $(addprefix golang.org/x/crypto/,scrypt argon2 blowfish) github.com/ulikunitz/xz/...
# In those packages, the compiler would call size-specialized allocators, which do not tell the race detector that memory is new. It
# would then report races with the memory's previous use. The programs that tests build must not inherit this setting.
RACEGO  := GOEXPERIMENT=nosizespecializedmalloc go
# Without -trimpath, the checkout's path would change what a seed of the simulation does.
RACEFLAGS := -trimpath -tags $(TAGS) -race $(NORACE:%=-gcflags=%=-race=false)
RACE     = GORACE=atexit_sleep_ms=0 $(RACEGO) test -vet=off -exec 'env -u GOEXPERIMENT' $(RACEFLAGS)
CROSS   := CGO_ENABLED=0 go build -trimpath -tags $(TAGS) -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' -o /dev/null ./cmd/kontiki
SYSTEM  := ^TestSystem[A-Z]
# make test-system runs these packages, except for EXHAUSTIVE. make test runs only the quick tests of LONG, and the SMOKE tests of AREAS.
# The slowest packages are listed first, so that they start first.
AREAS   := $(addprefix ./systemtest/,consensus deploy soak manual volume database compose postgres access upgrade dashboard)
LONG    := ./internal/engine/docker/... ./node ./fsm
# Only make faults runs the tests that systemtest/exhaustive.txt lists.
EXHAUSTIVE = ^($(shell grep ^Test systemtest/exhaustive.txt | paste -sd '|'))$$
SMOKE   := ^Test(ImageDeployments|AKilledLeaderLosesNoWrite|EveryFaultPoint.*|EveryDocumentedFailure.*|ManualLinksResolve|TheManualHasEveryFolder)$$
OTHERS   = $$(go list ./... | grep -vxFf <(go list $(AREAS) $(LONG)))
COUNT   ?= 30
SEEDS   ?= 200
DURATION ?= 10m
.PHONY: help build install package cross test test-system test-areas test-packages flakes demo screenshots bench faults soak sim cover lint fmt clean

help: ## list the targets
	@sed -nE 's/^([a-z-]+):.*## (.*)/\1\t\2/p' Makefile | expand -t 13

build: ## build bin/kontiki, one static binary
	@command -v go >/dev/null || { echo "Kontiki is built with Go 1.27, and there is none in PATH: see https://go.dev/doc/install"; exit 1; }
	CGO_ENABLED=0 go build -trimpath -tags $(TAGS) -ldflags '-s -w -X kontiki/internal/base/buildinfo.Version=$(VERSION)' -o $(BIN) ./cmd/kontiki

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

# make lint runs the test in systemtest/apidiff.
test: ALSO := chromium
test: ## the quick and most slow tests with the race detector, and a few end-to-end tests
	$(ENGINE) $(RACE) -count=1 -p 2 -timeout 30m -skip '$(SYSTEM)|^TestPublicPackagesStayCompatible$$' $(OTHERS)
	$(RACE) -count=1 -p 2 -short -skip '$(SYSTEM)' $(LONG)
	$(ENGINE) $(RACE) -count=1 -p 2 -run '$(SMOKE)' $(addprefix ./systemtest/,deploy consensus manual)

# At most two tests with clusters of real processes run at once, beside one other package: more load causes timeouts.
test-system: ALSO := chromium database newer debian haproxy
test-system: ## the end-to-end tests: every feature, crashes, partitions, upgrades, packages and the manual
	$(ENGINE) $(MAKE) --no-print-directory -k -j 2 test-areas test-packages

# Nodes copy their own binary into helper containers, so the race build must be static too. The manual runs make itself.
test-areas:
	$(RACEGO) build $(RACEFLAGS) -ldflags '-s -w -linkmode external -extldflags -static' -o bin/kontiki-race ./cmd/kontiki
	MAKEFLAGS= KONTIKI_RACE_BINARY=$(CURDIR)/bin/kontiki-race $(RACE) -count=1 -p 2 -parallel 1 -timeout 60m -skip '$(SMOKE)|$(EXHAUSTIVE)' $(AREAS)

# The long tests of fsm are sequential, and many times faster without the race detector. make test runs its concurrent ones.
test-packages:
	$(RACE) -count=1 -p 1 -timeout 60m -skip '$(EXHAUSTIVE)' $(filter-out ./fsm,$(LONG)); status=$$?; \
	CGO_ENABLED=0 go test -vet=off -count=1 -timeout 60m ./fsm || status=1; \
	$(RACE) -count=1 -p 1 -timeout 60m -run '$(SYSTEM)' \
		$$(go list $$(grep -rl --include='*_test.go' '^func TestSystem[A-Z]' . | xargs dirname) | grep -xF "$(OTHERS)") && exit $$status

flakes: ## repeat the quick tests 30 times (COUNT=n), shuffled, with the race detector
	scripts/setup compiler && $(RACE) -short -shuffle=on -count=$(COUNT) -timeout 0 ./...

demo: build ## nodes, a redeploy, a killed leader, HTTPS and, with Docker, containers and a Compose application; no failed request (KEEP=1 leaves it running)
	@CGO_ENABLED=0 go build -trimpath -o bin/pebble github.com/letsencrypt/pebble/v2/cmd/pebble
	@CGO_ENABLED=0 go build -trimpath -o examples/compose/counter ./examples/compose
	@env=$$(scripts/setup look) && eval "$$env" && bin/kontiki demo --compose examples/compose $(if $(filter 1,$(KEEP)),--keep)

screenshots: ## retake the screenshots in docs/images, using a temporary cluster
	env=$$(scripts/setup chromium) && eval "$$env" && go test -tags screenshots -count=1 -v -run '^TestScreenshots' ./systemtest/dashboard

bench: ALSO := web chromium debian haproxy compose restic runtimes database patroni
bench: ## run the benchmarks, each beside its baseline
	$(ENGINE) go test -tags bench -count=1 -p 1 -timeout 2h -v -run '^TestBench' $$(grep -rl --include='*_test.go' '^func TestBench' . | xargs dirname | sort -u)

faults: ## the system tests in full, with every fault point; AREA=volume runs one area, and KONTIKI_SEED=n repeats a run
	$(AS_BUILD) TAGS=$(TAGS) scripts/faults $(AREA)

soak: ALSO := database
soak: ## random operations and faults on three real nodes (DURATION=10m; SEED=n repeats a run)
	$(ENGINE) go test -tags soak -count=1 -timeout 0 -v ./systemtest/soak -run '^TestSoak$$' -args -duration $(DURATION) $(if $(SEED),-seed $(SEED))

sim: ## simulated clusters under random kills, pauses, cuts and partitions (SEEDS=200; SEED=n replays one)
	go test -trimpath -count=1 -timeout 0 ./systemtest/sim -run '^TestSimulation' $(if $(SEED),-v -args -seed $(SEED) -trace,-args -seeds $(SEEDS))

cover: ALSO := chromium database
cover: ## check that tests run at least 80 % of all statements, and 85 % of the core packages'
	$(ENGINE) scripts/cover 80 85 fsm cluster internal/reconcile internal/agent

lint: ## gofmt, go vet, staticcheck, and apidiff against the released versions
	@files=$$(gofmt -l .); [[ -z $$files ]] || { echo "not formatted, run make fmt:"; echo "$$files"; exit 1; }
	$(AS_BUILD) export CGO_ENABLED=0 && go vet -tags $(TAGS),bench,faults,soak ./... && \
		go tool staticcheck -tags $(TAGS) ./... && go test -count=1 ./systemtest/apidiff

fmt: ## format the Go files
	gofmt -w .

clean: ## remove what was built
	rm -rf bin cover.out
