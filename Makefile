# Holdfast. "make help" lists the targets.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

# Match the release build, so that the binaries started by tests reuse the build cache from "vet".
# Only the race detector needs cgo.
export CGO_ENABLED := 0

GO ?= go
# Go derives the version from the Git tag or commit. VERSION= overrides it.
BUILD = $(GO) build -trimpath -ldflags "-X github.com/holdfast/holdfast/internal/sys/buildinfo.version=$(VERSION)"
# -modfile does not work in a workspace, so the tools see one module at a time.
TOOL := GOWORK=off $(GO) tool -modfile=$(CURDIR)/tools/go.mod

# Unit test packages; integration tests have separate targets.
UNIT = $$($(GO) list ./... | grep -v '/integration')
# These packages are mostly single-threaded, so the race detector finds nothing and is ten times
# slower. Packages with some concurrency skip only their long tests (testkit.SkipIfRace).
SERIAL = archtest|collection|command|resp|script|tracking
PLAIN = $$($(GO) list ./... | grep -E '(holdfast|redis|internal)/($(SERIAL)|lua|raftfsm|store|store/primacy)$$')
RACED = $$($(GO) list ./... | grep -vE '/integration|(redis|internal)/($(SERIAL))$$')
# Packages whose tests regenerate documents when given -rewrite.
DOCUMENTED = $$(grep -rl --include='*_test.go' --exclude-dir=node_modules 'flag.Bool("rewrite"' . | xargs -n1 dirname | sort -u)

# Integration test areas, each a package below integration/. AREA= selects some of them; "." is the
# README walkthrough.
AREA ?= . compat failover chaos durability membership migration standby security operations
# Prefix for a recipe line: builds the binary once for all integration packages, unless
# HOLDFAST_BIN already names one.
WITH_BINARY = if [ -z "$${HOLDFAST_BIN:-}" ]; then \
	export HOLDFAST_BIN=$(CURDIR)/bin/holdfast-test; $(GO) build -o "$$HOLDFAST_BIN" ./cmd/holdfast; fi;
# Prefix for a recipe line: appends newer versions of Redis and Valkey to the PATH.
WITH_ORACLES = PATH=$$PATH$$(deploy/test-oracles.sh);
# Packages run one at a time because some tests measure latency. Most of the others spend their
# time waiting, so more of them run in parallel than there may be CPUs.
INTEGRATION = $(GO) test -count=1 -p 1 -parallel 4
# Packages with Linux-specific code and a portable fallback.
PORTED = $$(grep -rl --include='*.go' --exclude-dir=node_modules '^//go:build !linux || portable' . | xargs -n1 dirname | sort -u)

FUZZTIME ?= 10s
FULLFUZZ ?= 20000x
GUIDED ?= -fuzz .
DURATION ?= 10m
SEEDS ?= 100
MUTANTS ?= integration/sim/mutants/*.patch
REF ?= HEAD
OFFSET ?= 0
PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64
BUILDER ?= docker build
BENCH ?= .
BENCHCOUNT ?= 6

##@ Run

help: ## list the targets
	@awk 'BEGIN {FS = ":.*## "} \
		/^##@ / {printf "\n%s\n", substr($$0, 5)} \
		/^[a-z-]+:.*## / {printf "  %-15s %s\n", $$1, $$2}' $(firstword $(MAKEFILE_LIST))

build: ## build the static release binary, bin/holdfast
	$(BUILD) -o bin/holdfast ./cmd/holdfast

build-faults: ## build bin/holdfast-faults, with fault injection hooks
	$(BUILD) -tags faults -o bin/holdfast-faults ./cmd/holdfast

up: build ## start a local three-node cluster (OFFSET= shifts the ports)
	@OFFSET=$(OFFSET) deploy/local.sh up

down: ## stop the local cluster, keeping its data in run/
	@deploy/local.sh down

status: ## show the status of the local cluster
	@deploy/local.sh status

# An image needs a tag, and its build context contains no Git repository.
docker docker-packed: VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)

docker: ## build the container image from source (BUILDER= replaces "docker build")
	$(BUILDER) --target release --build-arg VERSION=$(VERSION) -t holdfast:$(VERSION) .

docker-packed: build ## build the container image from bin/holdfast, without a base image
	$(BUILDER) --target packed -t holdfast:$(VERSION) .

dist: ## build reproducible archives, packages, SBOMs and checksums in dist/ (PLATFORMS= selects some)
	deploy/packages/dist.sh '$(PLATFORMS)' $(BUILD) -buildvcs=auto # keeps the version if GOFLAGS disables VCS stamping

release: ## build dist/ for the tag VERSION= and upload it to a draft GitHub release (requires gh)
	@git tag --points-at HEAD | grep -xF -- '$(VERSION)' >/dev/null || { echo 'VERSION= must name a tag of the current commit'; exit 1; }
	@[ -z "$$(git status --porcelain)" ] || { echo 'the working tree has uncommitted changes'; exit 1; }
	$(MAKE) --no-print-directory dist
	gh release create '$(VERSION)' --draft --verify-tag --title '$(VERSION)' --generate-notes dist/*

##@ Test

ci: lint test ## run the linters and all tests, as CI does

test: deps ## install test dependencies and run all tests
	$(GO) vet work
	$(GO) vet -pgo=off -tags faults,level2 work
	$(MAKE) --no-print-directory race
	$(GO) test -short $(PLAIN)
	$(GO) test -short -run 'NewAddress|AnyStep|BigEntries' ./internal/consensus/cluster # skipped under -race: they hit a race in raft, start processes, or copy a lot of data
	$(GO) test -short -pgo=off -tags poison -run Model ./store # freed slab memory is overwritten
	$(GO) test -tags level2 -run Level ./raftfsm # raising the apply level needs a second level
	$(GO) test -count=1 -run Redis ./internal/redis/lua ./internal/redis/acl # compare random scripts and rules against redis-server
	$(MAKE) --no-print-directory portable
	$(MAKE) --no-print-directory fuzz FUZZTIME=1000x GUIDED= # use a count, because the fuzzer can fail spuriously at a time limit
	$(WITH_BINARY) $(INTEGRATION) -timeout 40m ./integration/...

test-full: export TIMEFORMAT = == step took %0lR
test-full: deps ## do a full test run (HOLDFAST_FULL=1); takes up to 90 minutes on two idle CPUs (FULLFUZZ= inputs per fuzz target, 20000x)
	$(WITH_ORACLES) time $(GO) test -timeout 30m $(UNIT) # includes tests skipped under -race, which take measurements or start processes
	time $(MAKE) --no-print-directory race
	time $(MAKE) --no-print-directory -j 2 model fuzz FUZZTIME=$(FULLFUZZ) # the model checker uses only one CPU
	time GOOS=darwin GOARCH=arm64 $(GO) vet -pgo=off work
	$(WITH_ORACLES) $(WITH_BINARY) time HOLDFAST_FULL=1 $(INTEGRATION) -timeout 40m -v ./integration/...

test-newer: ## compare with Redis 7.2, Redis 8 and Valkey 9, installed with micromamba; part of test-full
	$(WITH_ORACLES) $(WITH_BINARY) $(INTEGRATION) -v -run NewerServers ./internal/command ./respserver ./integration/compat

deps: ## install test dependencies (Debian packages, Node modules)
	@deploy/test-deps.sh

check: fmt-check vet lint arch unit docs-check tidy-check ## run the checks required for a commit (two minutes)

unit: ## run the unit tests with -short
	$(GO) test -short $(UNIT)

race: ## run the unit tests with the race detector, except single-threaded packages
	CGO_ENABLED=1 $(GO) test -race -pgo=off -short -p 4 -timeout 20m $(RACED) # more packages than CPUs, because many tests wait for elections

model: ## check the model of imports and standby clusters with its larger bounds
	HOLDFAST_FULL=1 $(GO) test -count=1 -timeout 30m -v -run Model ./store/primacy

portable: ## vet for macOS, and test its fallbacks on this machine
	GOOS=darwin $(GO) vet -pgo=off work
	$(GO) test -short -pgo=off -tags portable . $(PORTED)

cover: ## write unit test coverage to cover.html
	$(GO) test -short -coverprofile=cover.out -coverpkg=./... $(UNIT)
	$(GO) tool cover -func=cover.out | tail -1
	$(GO) tool cover -html=cover.out -o cover.html

fuzz: ## run each fuzz target for FUZZTIME= (10s); an empty GUIDED= skips the instrumented build but finds less
	@tmp=$$(mktemp -d); trap 'rm -rf "$$tmp"' EXIT; kept=$$($(GO) env GOCACHE)/fuzz; \
	for dir in $$(grep -rl --include='*_test.go' --exclude-dir=node_modules '^func Fuzz' . | xargs -n1 dirname | sort -u); do \
		$(GO) test -c $(GUIDED) -o "$$tmp/test" $$dir; \
		for target in $$(grep -ho '^func Fuzz[A-Za-z0-9_]*' $$dir/*_test.go | cut -d' ' -f2); do \
			echo "== $$dir $$target"; \
			(cd $$dir; "$$tmp/test" -test.run '^$$' -test.fuzz "^$$target\$$" -test.fuzztime $(FUZZTIME) \
				-test.fuzzminimizetime 100x -test.fuzzcachedir "$$kept/$$($(GO) list .)"); \
		done; \
	done

integration: deps ## run the integration tests; AREA=failover selects one package
	$(WITH_BINARY) $(INTEGRATION) -timeout 30m -v $(addprefix ./integration/,$(AREA))

sim: ## simulate SEEDS= (100) seeds starting at FIRST= (random), or replay SEED=; OMIT= skips steps, PATCH= applies a mutant
	$(GO) run ./integration/sim $(addprefix --seed=,$(SEED)) $(addprefix --omit=,$(OMIT)) $(addprefix --patch=,$(PATCH)) \
		$(addprefix --first=,$(FIRST)) --seeds=$(SEEDS)

mutants: ## check that the simulator catches each deliberate bug (MUTANTS= selects patch files)
	$(GO) run ./integration/sim --mutants --seeds=1000 $(MUTANTS)

chaos: deps ## run real processes under random faults for DURATION= (10m); SEED= repeats a fault schedule
	$(WITH_BINARY) $(GO) test -count=1 -timeout 0 -v -run RandomFaults ./integration/chaos -args -duration $(DURATION) -seed $(or $(SEED),0)

##@ Performance

bench: ## run the Go benchmarks, then compare Holdfast with Redis and Valkey and update docs/performance.md
	$(GO) test -run '^$$' -bench '$(BENCH)' -benchmem $(UNIT)
	$(GO) run ./integration/bench all -save

bench-compare: ## compare the Go benchmarks of REF= (HEAD) with the working tree
	@dir=$$(mktemp -d); trap 'git worktree remove --force "$$dir/ref"; rm -rf "$$dir"' EXIT; \
	git worktree add --detach --quiet "$$dir/ref" $(REF); \
	(cd "$$dir/ref" && $(GO) test -run '^$$' -bench '$(BENCH)' -benchmem -count $(BENCHCOUNT) $(UNIT)) > "$$dir/old.txt"; \
	$(GO) test -run '^$$' -bench '$(BENCH)' -benchmem -count $(BENCHCOUNT) $(UNIT) > "$$dir/new.txt"; \
	$(TOOL) benchstat "$$dir/old.txt" "$$dir/new.txt"

profile: ## record cmd/holdfast/default.pgo for profile-guided optimization, using the "make bench" workload
	@dir=$$(mktemp -d); trap 'rm -rf "$$dir"' EXIT; \
	$(GO) build -trimpath -tags profile -o "$$dir/holdfast" ./cmd/holdfast; \
	PROFILES=$$dir $(GO) run ./integration/bench -binary "$$dir/holdfast" -systems holdfast -rounds 1 -keys 20000 -duration 5s; \
	$(GO) tool pprof -proto -output cmd/holdfast/default.pgo "$$dir"/*.pprof

##@ Maintenance

fmt: ## format the code
	$(TOOL) golangci-lint fmt ./...

fmt-check: ## fail if the code is not formatted
	@out=$$($(TOOL) golangci-lint fmt --diff ./...); if [ -n "$$out" ]; then echo "$$out"; echo 'run "make fmt"'; exit 1; fi

vet: ## run go vet, with and without fault hooks
	$(GO) vet work
	$(GO) vet -pgo=off -tags faults,level2 work

lint: ## run golangci-lint and actionlint, pinned in tools/
	$(TOOL) golangci-lint run ./...
	cd integration && $(TOOL) golangci-lint run ./...
	GOWORK=off $(GO) tool -modfile=tools/workflows.mod actionlint -shellcheck= -pyflakes= .github/workflows/*.yml

arch: ## check the import graph and the determinism rules
	$(GO) test ./internal/archtest

docs: ## regenerate the generated documents
	@for dir in $(DOCUMENTED); do (set -x; $(GO) test -count=1 -run 'Document(Is|$$)' "$$dir" -rewrite); done

docs-check: ## fail if a generated document is stale
	@for dir in $(DOCUMENTED); do $(GO) test -count=1 -run 'Document(Is|$$)' "$$dir"; done

tidy-check: ## fail if go.mod is not tidy
	$(GO) mod tidy -diff
	$(GO) -C integration mod tidy -diff

vuln: ## check dependencies for known vulnerabilities (queries vuln.go.dev)
	$(TOOL) govulncheck ./...

hooks: ## install the pre-commit hook
	git config core.hooksPath .githooks

clean: ## remove build artifacts, keeping the data in run/
	rm -rf bin dist cover.out cover.html

.PHONY: help build build-faults up down status docker docker-packed dist release ci test test-full test-newer deps check unit race model portable cover fuzz \
	integration sim mutants chaos bench bench-compare profile fmt fmt-check vet lint arch docs docs-check tidy-check vuln hooks clean
