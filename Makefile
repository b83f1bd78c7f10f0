# Holdfast. "make help" lists the targets, and docs/testing.md describes the tests.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.NOTPARALLEL:

# Tests compile without cgo, as the release build does. Only the race detector needs it.
export CGO_ENABLED := 0

GO ?= go
# Go derives the version from the Git tag or commit. VERSION= overrides it.
BUILD = $(GO) build -trimpath -ldflags "-X github.com/holdfast/holdfast/internal/sys/buildinfo.version=$(VERSION)"
# -modfile does not work in a workspace, so the tools see one module at a time.
TOOL := GOWORK=off $(GO) tool -modfile=$(CURDIR)/tools/go.mod
TEST := tools/test.sh
FULL := HOLDFAST_FULL=1 $(TEST)

OFFSET ?= 0
PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64
BUILDER ?= docker build

##@ Run

help: ## list the targets
	@awk 'BEGIN {FS = ":.*## "} \
		/^##@ / {printf "\n%s\n", substr($$0, 5)} \
		/^[a-z-]+:.*## / {printf "  %-15s %s\n", $$1, $$2}' $(firstword $(MAKEFILE_LIST))

build: ## build the static release binary, bin/holdfast
	$(BUILD) -o bin/holdfast ./cmd/holdfast

build-faults: ## build bin/holdfast-faults, with fault injection hooks
	$(BUILD) -tags faults -o bin/holdfast-faults ./cmd/holdfast

up: build ## start a local three-node cluster (OFFSET= shifts the ports; SHARDS= starts several)
	@OFFSET=$(OFFSET) SHARDS=$(SHARDS) deploy/local.sh up

down: ## stop the local cluster, keeping its data in run/
	@deploy/local.sh down

status: ## show the status of the local cluster
	@deploy/local.sh status

# Artifacts take their version from CHANGELOG.md, because a clone may lack tags.
docker docker-packed dist: VERSION ?= $(shell deploy/packages/version.sh)

docker: ## build the container image from source (BUILDER= replaces "docker build")
	$(BUILDER) --target release --build-arg VERSION=$(VERSION) -t holdfast:$(VERSION:v%=%) .

docker-packed: build ## build the container image from bin/holdfast, without a base image
	deploy/packages/licenses.sh >bin/THIRD_PARTY_LICENSES
	$(BUILDER) --target packed -t holdfast:$(VERSION:v%=%) .

dist: ## build reproducible archives, packages, the chart, SBOMs and checksums in dist/ (PLATFORMS= selects some)
	deploy/packages/dist.sh '$(PLATFORMS)' $(BUILD) -buildvcs=false

##@ Test

test: install-base ## test every capability once; needs no root (10 minutes)
	$(TEST) -short work

ci: lint test race libraries ## run what every change must pass (25 minutes)

# The other packages start no goroutines.
CONCURRENT := . ./cmd/... ./holdfasttest ./raftfsm ./respserver ./sentinelapi ./store \
	$(addprefix ./internal/,$(addsuffix /...,config consensus frontend ha migrate node ops redis/lua redis/pubsub security sharding sys))

race: install-base ## run the tests of concurrent packages with the race detector
	CGO_ENABLED=1 $(TEST) -short -race $(CONCURRENT)

libraries: install-base install-libraries install-frameworks ## test the popular client and session libraries
	$(TEST) ./integration/clients ./integration/sessions ./integration/stacks ./store/ownerpath

# Each area is a package in integration/.
AREAS := chaos clients compat deploy durability failover kubernetes membership migration operations scale security sessions sharding sim stacks standby upgrade
PART ?= unit builds fuzz mutants $(AREAS)

test-full: $(addprefix full-,$(PART)) ## run the long tests; PART= selects some (up to 20 minutes each)

parts: ## list the parts of test-full
	@echo $(PART)

full-unit: install-base install-libraries install-oracles
	$(FULL) ./...

full-builds: install-base
	$(TEST) -short -tags faults,poison -run 'Fault|Flip|Model' ./raftfsm ./store ./internal/consensus/...
	$(TEST) -short -tags portable . ./cmd/... ./respserver ./internal/consensus/... ./internal/frontend/... ./internal/sys/...
	$(GO) vet -pgo=off -tags faults work
	GOOS=darwin GOARCH=arm64 $(GO) vet -pgo=off work

full-fuzz:
	tools/fuzz.sh 20000x

full-mutants: mutants

full-sessions: ALSO := ./store/ownerpath
$(addprefix full-,$(AREAS)): full-%: install-base
	$(FULL) ./integration/$*/... $(ALSO)

full-clients full-deploy full-migration full-sessions full-sharding full-standby: install-libraries
full-compat full-migration full-scale: install-oracles
full-clients: install-glide
full-deploy: install-deploy
full-kubernetes: install-kubernetes
full-sessions: install-applications install-frameworks
full-stacks: install-frameworks install-stacks

install-%:
	@tools/install.sh $*

##@ Search for defects

SEEDS ?= 100
MUTANTS ?= integration/sim/mutants/*.patch
DURATION ?= 10m
FUZZTIME ?= 10s

sim: ## simulate SEEDS= (100) seeds of SCENARIO= (any) starting at FIRST= (random), or replay SEED=; OMIT= skips steps, PATCH= applies a mutant
	$(GO) run ./integration/sim $(addprefix --seed=,$(SEED)) $(addprefix --omit=,$(OMIT)) $(addprefix --patch=,$(PATCH)) \
		$(addprefix --first=,$(FIRST)) $(addprefix --scenario=,$(SCENARIO)) --seeds=$(SEEDS)

mutants: ## check that the simulator catches each deliberate bug (MUTANTS= selects patch files)
	$(GO) run ./integration/sim --mutants $(MUTANTS)

chaos: install-base ## run real processes under random faults for DURATION= (10m); SEED= repeats a fault schedule
	$(TEST) -timeout 0 -v -run RandomFaults ./integration/chaos -args -duration $(DURATION) -seed $(or $(SEED),0)

fuzz: ## run each fuzz target for FUZZTIME= (10s)
	tools/fuzz.sh $(FUZZTIME)

cover: install-base ## write the coverage of the unit tests to cover.html
	$(TEST) -short -coverprofile=cover.out -coverpkg=./... ./...
	$(GO) tool cover -html=cover.out -o cover.html

##@ Performance

BENCH ?= .
BENCHCOUNT ?= 6
REF ?= HEAD

bench: install-base install-libraries install-oracles ## run the Go benchmarks, then compare Holdfast with Redis and Valkey and update docs/performance.md
	$(GO) test -run '^$$' -bench '$(BENCH)' -benchmem ./...
	HOLDFAST_FULL=1 $(GO) run ./integration/bench all -save

bench-latency: install-base install-libraries ## check outages and delays of real processes against their limits, on an idle machine
	$(FULL) -p 1 -timeout 0 -run '^$$' -bench '$(BENCH)' -benchtime 1x ./integration/...

bench-compare: ## compare the Go benchmarks of REF= (HEAD) with the working tree
	tools/bench-compare.sh $(REF) -bench '$(BENCH)' -count $(BENCHCOUNT)

profile: ## record cmd/holdfast/default.pgo for profile-guided optimization
	tools/profile.sh

##@ Maintenance

check: install-base lint ## run the linters and the unit tests; required before every commit
	$(GO) test -short -vet=off -pgo=off ./...

lint: ## check formatting, go.mod and the workflows, and run golangci-lint, which includes go vet
	$(TOOL) golangci-lint run
	cd integration && $(TOOL) golangci-lint run
	GOWORK=off $(GO) tool -modfile=tools/workflows.mod actionlint -shellcheck= -pyflakes= .github/workflows/*.yml
	$(GO) mod tidy -diff
	$(GO) -C integration mod tidy -diff

fmt: ## format the code
	$(TOOL) golangci-lint fmt

docs: ## regenerate the generated documents
	$(GO) test -count=1 -p 1 -run 'Document(Is|$$)' ./internal/config ./internal/node/... ./integration/bench/page ./integration/scale ./integration/sessions -rewrite

recording: install-base ## record the files of the release in CHANGELOG.md for the replay test
	$(TEST) -run TestRecord ./integration/upgrade -record $(patsubst v%,%,$(shell deploy/packages/version.sh))

vuln: ## check dependencies for known vulnerabilities (queries vuln.go.dev)
	$(TOOL) govulncheck ./...

hooks: ## install the pre-commit hook
	git config core.hooksPath .githooks

clean: ## remove build artifacts, keeping the data in run/
	rm -rf bin dist cover.out cover.html

# No target is a file.
MAKEFLAGS += --always-make
