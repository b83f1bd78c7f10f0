# Holdfast. "make help" lists the targets.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

# As for a release: so what "vet" has compiled is in the programs that tests start. Only the race detector
# needs cgo.
export CGO_ENABLED := 0

GO ?= go
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
BUILD := $(GO) build -trimpath -ldflags "-X main.version=$(VERSION)"
TOOL := $(GO) tool -modfile=tools/go.mod

# Packages without real processes; integration has targets of its own.
UNIT = $$($(GO) list ./... | grep -v '/integration')
# In these packages one goroutine does most of the work. The race detector finds nothing there, and
# takes ten times as long. Where others work, too, only the long tests are left out (testkit.NoRace).
SERIAL = collection|command|resp|script|tracking
PLAIN = $$($(GO) list ./... | grep -E '(holdfast|redis|internal)/($(SERIAL)|lua|raftfsm|store)$$')
RACED = $$($(GO) list ./... | grep -vE '/integration|(redis|internal)/($(SERIAL))$$')
# Packages whose tests regenerate documents when given -rewrite.
DOCUMENTED = $$(grep -rl --include='*_test.go' --exclude-dir=node_modules 'flag.Bool("rewrite"' . | xargs -n1 dirname | sort -u)

# Integration test areas, each a package below integration/. AREA= selects some of them; "." is the
# README walkthrough.
AREA ?= . compat failover durability membership migration security operations
# Prefix for a recipe line: builds the binary once for all integration packages, unless
# HOLDFAST_BIN already names one.
WITH_BINARY = if [ -z "$${HOLDFAST_BIN:-}" ]; then \
	export HOLDFAST_BIN=$(CURDIR)/bin/holdfast-test; $(GO) build -o "$$HOLDFAST_BIN" ./cmd/holdfast; fi;
# Packages run one at a time because some tests measure latency. Most of the others spend their
# time waiting, so more of them run in parallel than there may be CPUs.
INTEGRATION = $(GO) test -count=1 -p 1 -parallel 4

FUZZTIME ?= 10s
FULLFUZZ ?= 30000x
GUIDED ?= -fuzz .
DURATION ?= 10m
REF ?= HEAD
OFFSET ?= 0
BUILDER ?= docker build
BENCH ?= .
BENCHCOUNT ?= 6

##@ Run

help: ## this list
	@awk 'BEGIN {FS = ":.*## "} \
		/^##@ / {printf "\n%s\n", substr($$0, 5)} \
		/^[a-z-]+:.*## / {printf "  %-15s %s\n", $$1, $$2}' $(firstword $(MAKEFILE_LIST))

build: ## bin/holdfast, the static release binary
	$(BUILD) -o bin/holdfast ./cmd/holdfast

build-faults: ## bin/holdfast-faults, with hooks for fault tests
	$(BUILD) -tags faults -o bin/holdfast-faults ./cmd/holdfast

up: build ## three nodes on this machine (OFFSET= moves their ports)
	@OFFSET=$(OFFSET) deploy/local.sh up

down: ## stop the three nodes; their data stays in run/
	@deploy/local.sh down

status: ## show the state of the three nodes
	@deploy/local.sh status

docker: ## the container image, built from source (BUILDER= for another program than docker)
	$(BUILDER) --target release --build-arg VERSION=$(VERSION) -t holdfast:$(VERSION) .

docker-packed: build ## the container image from bin/holdfast, without any base image
	$(BUILDER) --target packed -t holdfast:$(VERSION) .

packages: build ## deb, rpm and apk packages and their checksums, in bin/
	@rm -f bin/*.deb bin/*.rpm bin/*.apk
	deploy/packages/build.sh bin/holdfast $(VERSION) bin
	cd bin && sha256sum *.deb *.rpm *.apk > SHA256SUMS

##@ Test

test: deps ## everything; installs what the tests need
	$(GO) vet ./...
	$(GO) vet -tags faults,level2 ./...
	CGO_ENABLED=1 $(GO) test -race -pgo=off -short -p 4 -timeout 20m $(RACED) # more packages than processors: many wait for elections
	$(GO) test -short $(PLAIN)
	$(GO) test -short -run 'NewAddress|AnyStep|BigEntries' ./internal/consensus/cluster # skipped above: raft has a race there, processes are started, or much is copied
	$(GO) test -tags level2 -run Level ./raftfsm # raising the apply level needs a second one
	$(GO) test -count=1 -run Redis ./internal/redis/lua ./internal/redis/acl # random scripts and rules, beside redis-server
	$(MAKE) --no-print-directory fuzz FUZZTIME=1000x GUIDED= # a count: the fuzzer sometimes fails when a time ends
	$(WITH_BINARY) $(INTEGRATION) -timeout 40m ./integration/...

test-full: deps ## everything in its long form, for two hours alone on a machine (FULLFUZZ= inputs for each fuzz target, 30000x)
	$(WITH_BINARY) HOLDFAST_FULL=1 $(GO) test -count=1 -p 1 -parallel 8 -timeout 4h -v ./integration/...
	$(GO) test -timeout 60m $(UNIT) # with what the race detector skips: it measures, or starts processes
	$(MAKE) --no-print-directory fuzz FUZZTIME=$(FULLFUZZ)
	CGO_ENABLED=1 $(GO) test -race -pgo=off -timeout 60m $(RACED)

deps: ## install what the tests need (Debian packages, Node modules)
	@deploy/test-deps.sh

check: fmt-check vet lint arch unit docs-check tidy-check ## what a commit must pass, in two minutes

unit: ## tests without real processes, short forms
	$(GO) test -short $(UNIT)

race: ## the same under the race detector, without packages in which it finds nothing
	CGO_ENABLED=1 $(GO) test -race -pgo=off -short -timeout 20m $(RACED)

cover: ## statement coverage of the unit tests, in cover.html
	$(GO) test -short -coverprofile=cover.out -coverpkg=./... $(UNIT)
	$(GO) tool cover -func=cover.out | tail -1
	$(GO) tool cover -html=cover.out -o cover.html

fuzz: ## every fuzz target for FUZZTIME= (10s). GUIDED= compiles nothing anew, and finds less
	@tmp=$$(mktemp -d); trap 'rm -rf "$$tmp"' EXIT; kept=$$($(GO) env GOCACHE)/fuzz; \
	for dir in $$(grep -rl --include='*_test.go' --exclude-dir=node_modules '^func Fuzz' . | xargs -n1 dirname | sort -u); do \
		$(GO) test -c $(GUIDED) -o "$$tmp/test" $$dir; \
		for target in $$(grep -ho '^func Fuzz[A-Za-z0-9_]*' $$dir/*_test.go | cut -d' ' -f2); do \
			echo "== $$dir $$target"; \
			(cd $$dir; "$$tmp/test" -test.run '^$$' -test.fuzz "^$$target\$$" -test.fuzztime $(FUZZTIME) \
				-test.fuzzminimizetime 100x -test.fuzzcachedir "$$kept/$$($(GO) list .)"); \
		done; \
	done

integration: deps ## tests with real processes; AREA=failover runs one package of integration/
	$(WITH_BINARY) $(INTEGRATION) -timeout 30m -v $(addprefix ./integration/,$(AREA))

chaos: deps ## the long form of the failover tests, repeated until DURATION= (10m) has passed
	@$(WITH_BINARY) end=$$(( $$(date +%s) + $$(deploy/seconds.sh $(DURATION)) )); \
	while [ $$(date +%s) -lt $$end ]; do \
		HOLDFAST_FULL=1 $(INTEGRATION) -timeout 2h -v ./integration/failover; \
	done

##@ Measure

bench: ## Go benchmarks, then Holdfast beside Redis
	$(GO) test -run '^$$' -bench '$(BENCH)' -benchmem $(UNIT)
	$(GO) run ./integration/bench

bench-compare: ## Go benchmarks of REF= (HEAD) against the working tree
	@dir=$$(mktemp -d); trap 'git worktree remove --force "$$dir/ref"; rm -rf "$$dir"' EXIT; \
	git worktree add --detach --quiet "$$dir/ref" $(REF); \
	(cd "$$dir/ref" && $(GO) test -run '^$$' -bench '$(BENCH)' -benchmem -count $(BENCHCOUNT) $(UNIT)) > "$$dir/old.txt"; \
	$(GO) test -run '^$$' -bench '$(BENCH)' -benchmem -count $(BENCHCOUNT) $(UNIT) > "$$dir/new.txt"; \
	$(TOOL) benchstat "$$dir/old.txt" "$$dir/new.txt"

profile: ## record cmd/holdfast/default.pgo, by which the compiler optimizes, under the load of "make bench"
	@dir=$$(mktemp -d); trap 'rm -rf "$$dir"' EXIT; \
	$(GO) build -trimpath -tags profile -o "$$dir/holdfast" ./cmd/holdfast; \
	PROFILES=$$dir $(GO) run ./integration/bench -binary "$$dir/holdfast" -systems holdfast -rounds 1 -keys 20000 -duration 5s; \
	$(GO) tool pprof -proto -output cmd/holdfast/default.pgo "$$dir"/*.pprof

##@ Keep in order

fmt: ## format the code
	$(TOOL) golangci-lint fmt ./...

fmt-check: ## fail if the code is not formatted
	@out=$$($(TOOL) golangci-lint fmt --diff ./...); if [ -n "$$out" ]; then echo "$$out"; echo 'run "make fmt"'; exit 1; fi

vet: ## go vet, with and without fault hooks
	$(GO) vet ./...
	$(GO) vet -tags faults,level2 ./...

lint: ## golangci-lint, pinned in tools/go.mod
	$(TOOL) golangci-lint run ./...

arch: ## the import graph and the rules of the deterministic core
	$(GO) test ./internal/archtest

docs: ## write the generated documents again
	@for dir in $(DOCUMENTED); do (set -x; $(GO) test -count=1 -run 'Document(Is|$$)' "$$dir" -rewrite); done

docs-check: ## fail if a generated document is stale
	@for dir in $(DOCUMENTED); do $(GO) test -count=1 -run 'Document(Is|$$)' "$$dir"; done

tidy-check: ## fail if go.mod is not tidy
	$(GO) mod tidy -diff

vuln: ## known vulnerabilities in what we use (asks vuln.go.dev)
	$(TOOL) govulncheck ./...

hooks: ## install checks that run before each commit
	git config core.hooksPath .githooks

clean: ## remove what was built; data in run/ stays
	rm -rf bin cover.out cover.html

.PHONY: help build build-faults up down status docker docker-packed packages test test-full deps check unit race cover fuzz \
	integration chaos bench bench-compare profile fmt fmt-check vet lint arch docs docs-check tidy-check vuln hooks clean
