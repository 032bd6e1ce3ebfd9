# make help lists the targets. CONTRIBUTING.md says what each one covers.
GO ?= go
VERSION ?= $(shell tools/version.sh --dirty 2>/dev/null || echo unknown)

# The commit of the last release, and the version that its program reports. The tests read these lines too.
LAST_RELEASE = 9862f20e
LAST_RELEASE_VERSION = 0.6.0+300.g9862f20

# With the same settings everywhere, programs, tests, linters and other checkouts share what Go
# has compiled. Without cgo the program is static, and runs with any C library.
# The linker discards debug data, so the compiler writes none.
export CGO_ENABLED = 0
export GOFLAGS := $(sort $(shell GOTOOLCHAIN=local $(GO) env GOFLAGS 2>/dev/null || true) -trimpath -gcflags=all=-dwarf=false)

# Compiler and linker save time if they collect garbage only at 1 GiB, which few packages reach.
BUILD_FLAGS = -toolexec 'env GOGC=off GOMEMLIMIT=1GiB' -ldflags '-s -w -X main.version=$(VERSION)'
BUILD = $(GO) build $(BUILD_FLAGS)
CORES := $(shell nproc 2>/dev/null || getconf _NPROCESSORS_ONLN)
BOOT = $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/dominion/boot

# RUN runs the tests that internal/testing/repotest/runner plans for a target, or go test with the given arguments.
export DOMINION_ONLY = $(value ONLY)
RUN = DOMINION_PROGRAMS='$(abspath bin)' DOMINION_BOOT_KERNEL='$(BOOT)/kernel' tools/testrun.sh $@
LIST_TESTS = $(GO) run ./internal/testing/repotest/runner list
# Unit tests often wait for a timer, so more of them run at once than there are cores.
UNIT_FLAGS = -p $$((2 * $(CORES))) -parallel $$((2 * $(CORES)))

RELEASED = bin/dominion-$(LAST_RELEASE)
PROGRAMS = $(addprefix bin/,dominion provisiond dominion-clock) $(RELEASED)

# $(call tagged,TAG) lists the packages that have tests with a build tag.
tagged = $(sort $(dir $(shell grep -rlE --include='*_test.go' --exclude-dir='.?*' '^//go:build (.* )?$(1)\b' .)))

# These begin first, so that no core waits for them at the end.
SLOWEST = ./cmd/dominion ./internal/testing/simtest ./internal/overlord/... ./internal/minion ./internal/minion/agent
UNIT_PACKAGES = $(if $(filter Linux,$(shell uname)),$(SLOWEST) ./...,$$(GO='$(GO)' tools/portable.sh))

.DEFAULT_GOAL := build

## build: bin/dominion, bin/provisiond for initial file systems, and the licences of what they link
.PHONY: build
build: bin/dominion bin/provisiond bin/THIRD-PARTY-LICENCES

bin/THIRD-PARTY-LICENCES: bin/dominion
	@tools/licences.sh >$@.new && mv $@.new $@

# Go knows when a program is out of date. Package internal/testing/fleettest/program describes the builds.
.PHONY: $(PROGRAMS)
bin/dominion bin/provisiond: check-go
	$(BUILD) -o $@ ./cmd/$(@F)
bin/dominion-clock:
	GOROOT=$$(tools/overlay-goroot.sh $(GO)) && export GOROOT && \
	  overlay=$$("$$GOROOT/bin/go" run ./internal/testing/fleettest/clock/overlay .test/clock) && \
	  "$$GOROOT/bin/go" build $(BUILD_FLAGS) -tags faults -overlay "$$overlay" -o $@ ./cmd/dominion
$(RELEASED):
	tools/build-released.sh $(LAST_RELEASE) $(abspath $@) $(LAST_RELEASE_VERSION)

.PHONY: check-go
check-go:
	@tools/check-go.sh $(GO)

## packages: deb, rpm and tar.gz for each of ARCHS, the command line for macOS, and Python's packages, in dist/
ARCHS = amd64 arm64
DIST = dist
MACOS = yes
.PHONY: packages $(ARCHS:%=bin/linux-%) $(ARCHS:%=bin/darwin-%)
packages: build $(ARCHS:%=bin/linux-%) $(if $(MACOS),$(ARCHS:%=bin/darwin-%))
	@MACOS='$(MACOS)' packaging/packages.sh '$(DIST)' $(ARCHS)
$(ARCHS:%=bin/linux-%): bin/linux-%:
	GOOS=linux GOARCH=$* $(BUILD) -buildvcs=false -o $@/ ./cmd/...
$(ARCHS:%=bin/darwin-%): bin/darwin-%:
	GOOS=darwin GOARCH=$* $(BUILD) -buildvcs=false -o $@/ ./cmd/dominion

## release: the packages as signed apt and dnf repositories (KEY, URL, MAINTAINER: see docs/develop/release.md)
.PHONY: release
release:
	@packaging/release.sh --check
	@$(MAKE) --no-print-directory packages
	@packaging/release.sh '$(DIST)' '$(DIST)/release-$(VERSION)'

# What users get is built and checked with exactly the Go that go.mod names. Go fetches it from the module proxy.
release night-checks vulncheck: export GOTOOLCHAIN = $(shell sed -n 's/^toolchain //p' go.mod)

## install, uninstall: the program with units, man pages and completion, below DESTDIR and PREFIX
PREFIX = /usr/local
.PHONY: install uninstall
# Under sudo it takes the user's build: root may have no Go, and would leave its files in the checkout.
install: $(if $(and $(SUDO_USER),$(wildcard bin/THIRD-PARTY-LICENCES)),,build)
install uninstall:
	@packaging/install.sh $@ '$(DESTDIR)' '$(PREFIX)'

## demo: a small fleet on this machine and its console, until Ctrl-C
.PHONY: demo
demo: check-go
	@tools/progress.sh $(BUILD) -v -o bin/dominion ./cmd/dominion
	@exec bin/dominion demo --console

## test: unit tests, command scripts and small fleets; needs only Go, git and make
.PHONY: test
test: check-go
	@[ -z "$$DOMINION_ONLY" ] || echo "test: ONLY chooses system tests; for one unit test, use go test -run" >&2
	@[ "$$(uname)" = Linux ] || echo "test: the tests of daemons, modules and stores need Linux, and are left out"
	@echo "test: building and running; an empty build cache adds several minutes"
	@$(RUN) $(UNIT_FLAGS) $(UNIT_PACKAGES)

## test-system: the tests that need root or other programs, which it installs (ONLY=REGEXP chooses by file or name)
.PHONY: test-system
test-system: check-root setup setup-boot
	@echo "test-system: build the programs"
	@tests=$$($(LIST_TESTS)) && \
	  $(MAKE) -s -j$(CORES) $$(case $$tests in (*' packaging/'*) echo test-packages ;; esac) $(PROGRAMS)
	@$(RUN)

## list-tests: each test with its tier and its part of the night (ONLY=REGEXP)
.PHONY: list-tests
list-tests:
	@$(LIST_TESTS)

## ci: lint, test and test-system, also after a failure, and then their summaries
.PHONY: ci
ci:
	@$(call summarised,lint test test-system)

# $(call summarised,TARGETS) makes the targets in turn, even if one fails, and ends with their summaries.
summarised = mkdir -p .test; : >.test/summary; status=0; \
  for target in $(1); do \
    $(MAKE) --no-print-directory $$target || { status=1; echo "make $$target FAILED" >>.test/summary; }; \
  done; echo; cat .test/summary; exit $$status

## quick: the tests of make test whose code or files have changed since they passed here, up to the first failure
.PHONY: quick
quick:
	@$(RUN) $(UNIT_FLAGS) ./internal/testing/repotest $(UNIT_PACKAGES)

## setup: what the tests need beyond Go (Debian packages, when root)
.PHONY: setup
setup:
	@tools/setup.sh

.PHONY: setup-boot
setup-boot: setup
	@tools/setup-boot.sh '$(BOOT)'

.PHONY: check-root
check-root:
	@[ "$$(id -u)" = 0 ] || { echo "These tests need root and install Debian packages; make test needs neither." \
	  'On a machine that you can spare, run: sudo env "PATH=$$PATH" make $(MAKECMDGOALS)' >&2; exit 1; }

# Only the night builds packages for the other architecture and for macOS.
.PHONY: test-packages
test-packages: setup build
	@$(MAKE) -s -o build -o check-go packages DIST=.test/dist $(if $(DOMINION_NIGHT),,ARCHS=$$($(GO) env GOARCH) MACOS=)

## manual: follow the manual on fresh systems, and write changed output into its pages (when root)
.PHONY: manual
manual: check-root test-packages
	@UPDATE_MANUAL=1 $(RUN) -tags system -run TestManual ./packaging/

## screenshots: every page of the console in .test/screenshots, and the README's picture
.PHONY: screenshots
screenshots: setup bin/dominion
	@mkdir -p .test/screenshots
	@UPDATE_MANUAL=1 DOMINION_SCREENSHOTS=$(CURDIR)/.test/screenshots $(RUN) -tags system -run 'Demo|Browser' ./internal/front/console/

# internal/testing/repotest/runner/plan.go divides the tests among these parts.
NIGHT_TESTS = libraries commands overlord modules fleets trees thief transfers backups time patching upgrades random \
  waiting rights restrictions flatfleet restores simulations \
  topologies contract ephemeral boot reimage distributions packages manual partners
NIGHT = $(addprefix night-,checks $(NIGHT_TESTS) promises benchmarks fuzz)

## night: all tests at full size, in parts of at most 25 minutes; make night-PART runs one, make night-parts lists them
.PHONY: night night-parts $(NIGHT)
night: check-root
	@$(call summarised,test test-system $(NIGHT))
night-parts:
	@printf '%s\n' $(NIGHT)

$(NIGHT_TESTS:%=night-%): export DOMINION_NIGHT = 1
$(NIGHT_TESTS:%=night-%): check-root setup $(PROGRAMS)
	@$(RUN_WITH) $(RUN)
night-boot night-reimage night-patching night-distributions night-manual: setup-boot
night-distributions night-packages night-manual: test-packages

# PostgreSQL's user must be able to read this folder, so it is not in root's cache.
PARTNERS = /var/cache/dominion-partners
night-partners: setup-partners
night-partners: RUN_WITH = PATH='$(PARTNERS)/bin':"$$PATH" DOMINION_PARTNERS='$(PARTNERS)' \
  DOMINION_POSTGRES_BIN='$(PARTNERS)/postgresql/bin'
.PHONY: setup-partners
setup-partners: check-root
	@tools/setup-partners.sh '$(PARTNERS)'

night-checks: vulncheck bin/darwin-amd64
	@export GOOS=darwin && $(GO) vet $$(GO='$(GO)' tools/portable.sh)

# The records of the first two tiers name the tests that promise a time.
night-promises: check-root $(PROGRAMS)
	@DOMINION_PROGRAMS='$(abspath bin)' tools/promises.sh .test/test.json .test/test-system.json

night-benchmarks:
	@$(MAKE) --no-print-directory -k -j1 bench bench-scale TRIAL=1

night-fuzz:
	@tools/fuzz.sh share 15

## boots: a boot with each of Debian's kernels and firmwares, of which a night has one
.PHONY: boots
boots: export DOMINION_NIGHT = 1
boots: check-root setup-boot build
	@DOMINION_ALL_BOOTS=1 $(RUN) -tags system -run TestBootDebian ./internal/provision/boot/

## years: three years pass over a fleet on each store (DOMINION_WEEKS=n: as many weeks)
.PHONY: years
years: setup bin/dominion-clock
	@DOMINION_NIGHT=1 DOMINION_WEEKS=$${DOMINION_WEEKS:-156} $(RUN) -tags system -run TestFleetYears -parallel 2 -timeout 150m ./internal/testing/systemtest/

## soak: 200 machines, 20 orders, and 40 by the map, while everything breaks (DOMINION_SEED repeats a run)
.PHONY: soak
soak: bin/dominion-clock
	@$(RUN) -tags soak -run TestSoak -timeout 90m ./internal/testing/fleettest/

## fuzz: each fuzz test for FUZZTIME
FUZZTIME = 60s
.PHONY: fuzz
fuzz:
	@tools/fuzz.sh $(FUZZTIME)

## vulncheck: govulncheck, where its database can be reached
.PHONY: vulncheck
vulncheck:
	@tools/vulncheck.sh

BENCH = DOMINION_PROGRAMS=$(abspath bin) $(GO) run ./internal/testing/fleettest/budget/bench \
  -only '$(ONLY)' $(if $(TRIAL),-trial)

## bench: print times and goals, and write docs/reference/performance.md (ONLY=Name: one benchmark; TRIAL=1: tiny sizes)
.PHONY: bench
bench: check-root setup build $(RELEASED)
	@$(BENCH) -prefix TestBench -page docs/reference/performance.md $(call tagged,bench)
	@$(if $(ONLY),,$(MAKE) --no-print-directory -o build bench-distance)

## bench-distance: the last part of bench alone, over slow links, into docs/reference/performance-distance.md
.PHONY: bench-distance
bench-distance: check-root setup build $(RELEASED)
	@$(BENCH) -prefix TestDistant -page docs/reference/performance-distance.md ./internal/testing/systemtest

## bench-scale: the same for large fleets and copies, into docs/reference/performance-scale.md
.PHONY: bench-scale
bench-scale: check-root setup build
	@$(BENCH) -prefix TestScale -page docs/reference/performance-scale.md $(call tagged,bench)

## lint: golangci-lint with the rules of .golangci.yml, go vet, staticcheck and gofumpt among them; ruff, mypy, shellcheck, tsc, oxlint, actionlint
.PHONY: lint
lint:
	@tools/setup.sh linters
	tools/lint-scripts.sh
	$(GO) tool -modfile=tools/lint/go.mod golangci-lint run ./...

## generate: the code of api/*.proto (needs protoc), and the pages of commands, API, modules, configuration and rights
.PHONY: generate
generate:
	api/generate.sh
	$(GO) test ./api/apipb -run TestAPIPages -count=1 -update
	$(GO) test ./cmd/dominion -run TestCommandPages -count=1 -update
	$(GO) test ./internal/work/builtin -count=1 -update
	$(GO) test ./internal/overlord/shared/settings -run TestConfigurationPage -count=1 -update
	$(GO) test ./internal/overlord/overlordtest -run TestRightsPage -count=1 -update
	$(GO) test ./internal/testing/repotest -run TestMetaKeys -count=1 -update
	$(GO) test ./internal/minion -run TestFilesPage -count=1 -update

.DEFAULT:
	@echo "There is no target $@; make help and make night-parts list them." >&2; exit 2
Makefile: ;

## help: this list
.PHONY: help
help:
	@sed -n 's/^## //p' Makefile
