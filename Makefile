# make help lists the targets. CONTRIBUTING.md says what each one covers.
GO ?= go
VERSION ?= $(shell tools/version.sh --dirty 2>/dev/null || echo unknown)

# The commits that count as released, the oldest first. The tests read this line too.
RELEASES = ae6d57e 428b84a

# With the same settings everywhere, programs, tests, linters and other checkouts share what Go
# has compiled. Without cgo the program is static, and runs with any C library.
export CGO_ENABLED = 0
export GOFLAGS := $(sort $(shell GOTOOLCHAIN=local $(GO) env GOFLAGS 2>/dev/null || true) -trimpath)

# make shake sets these three.
BIN = bin
TAGS =
OVERLAY =

BUILD_FLAGS = -ldflags '-s -w -X main.version=$(VERSION)' -overlay '$(OVERLAY)'
BUILD = $(GO) build $(BUILD_FLAGS)
RUN = DOMINION_PROGRAMS=$(abspath $(BIN)) tools/testrun.sh $@ -overlay '$(OVERLAY)'
RELEASED = $(RELEASES:%=$(BIN)/dominion-%)
PROGRAMS = $(addprefix $(BIN)/,dominion provisiond dominion-faults dominion-clock) $(RELEASED)

# $(call tagged,TAG) lists the packages that have tests with a build tag.
tagged = $(sort $(dir $(shell grep -rlE --include='*_test.go' --exclude-dir='.?*' '^//go:build (.* )?$(1)\b' .)))

# Packages whose goroutines share state, the slowest first. make test runs them under the race detector.
# The tests of client run an overlord and its store inside their process; make full has all packages.
CONCURRENT = ./internal/minion ./client ./internal/session ./blob ./internal/job ./internal/minion/candidate ./internal/minion/journal ./internal/process
# These begin first, so that no core waits for them at the end.
SLOWEST = dominion/internal/overlord/hosts dominion/internal/overlord/access dominion/cmd/dominion dominion/internal/store
# SQLite is translated C that keeps its data outside Go's heap. The detector sees nothing there,
# and makes it many times slower.
RACE = -race $(foreach p,modernc.org/sqlite/lib modernc.org/libc,-gcflags='$(p)=-race=false -d=checkptr=0')

.DEFAULT_GOAL := build

## build: bin/dominion, bin/provisiond for initial file systems, and the licences of what they link
.PHONY: build
build: $(BIN)/dominion $(BIN)/provisiond $(BIN)/THIRD-PARTY-LICENCES

$(BIN)/THIRD-PARTY-LICENCES: $(BIN)/dominion
	@tools/licences.sh >$@.new && mv $@.new $@

# Go knows when a program is out of date. Package internal/fleettest/program describes the builds.
.PHONY: $(PROGRAMS)
$(BIN)/dominion $(BIN)/provisiond: check-go
	$(BUILD) -tags '$(TAGS)' -o $@ ./cmd/$(@F)
$(BIN)/dominion-faults:
	$(BUILD) -tags 'faults,$(TAGS)' -o $@ ./cmd/dominion
$(BIN)/dominion-clock:
	GOROOT=$$(tools/overlay-goroot.sh $(GO)) && export GOROOT && \
	  overlay=$$("$$GOROOT/bin/go" run ./internal/fleettest/clock/overlay .test/clock $(OVERLAY)) && \
	  "$$GOROOT/bin/go" build $(BUILD_FLAGS) -tags '$(TAGS)' -overlay "$$overlay" -o $@ ./cmd/dominion
$(RELEASED): $(BIN)/dominion-%:
	tools/build-released.sh $* $(abspath $@)

.PHONY: check-go
check-go:
	@tools/check-go.sh $(GO)

## packages: deb, rpm and tar.gz for each of ARCHS, the command line for macOS, and Python's wheel and deb, in dist/
ARCHS = amd64 arm64
DIST = dist
.PHONY: packages $(ARCHS:%=bin/linux-%) $(ARCHS:%=bin/darwin-%)
packages: build $(ARCHS:%=bin/linux-%) $(ARCHS:%=bin/darwin-%)
	@packaging/packages.sh '$(DIST)' $(ARCHS)
$(ARCHS:%=bin/linux-%): bin/linux-%:
	GOOS=linux GOARCH=$* $(BUILD) -buildvcs=false -o $@/ ./cmd/...
$(ARCHS:%=bin/darwin-%): bin/darwin-%:
	GOOS=darwin GOARCH=$* $(BUILD) -buildvcs=false -o $@/ ./cmd/dominion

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

## test: everything that must hold before a change lands
.PHONY: test
ifeq ($(shell uname),Linux)
test: setup rules
	@$(call summarised,unit-and-systems fleet)
else
test:
	@$(call summarised,portable)
endif

## portable: the unit tests that need no Linux; elsewhere, make test runs only these
.PHONY: portable
portable:
	@$(RUN) -p 3 -parallel 6 $$(GO='$(GO)' tools/portable.sh)
	@echo "portable: SKIPPED: the tests of daemons, modules, stores and packages need Linux" >>.test/summary

# A system that boots leaves the cores half idle, so the unit tests run beside it.
.PHONY: unit-and-systems
unit-and-systems:
	@$(MAKE) --no-print-directory -k -j2 unit test-boot test-install race

# $(call summarised,TARGETS) makes all targets, even if one fails, and ends with their summary.
summarised = rm -f .test/summary; $(MAKE) --no-print-directory -k $(1); status=$$?; echo; cat .test/summary; exit $$status

## quick: the import rule, and the unit tests that your change can break, up to the first failure
.PHONY: quick
quick:
	@runs=$$(GO='$(GO)' tools/changed.sh) && echo "./internal/repotest $$runs" | while read -r packages; do \
	  $(RUN) -failfast -p 3 -parallel 8 $$packages </dev/null || exit; \
	done

## setup: what the tests need beyond Go (Debian packages, when root)
.PHONY: setup
setup:
	@tools/setup.sh

## rules: the import rule and the other rules of the repository
.PHONY: rules
rules:
	$(GO) test -count=1 ./internal/repotest

## unit: the unit tests and command scripts that make race leaves out
.PHONY: unit
unit:
	@$(RUN) -tags '$(TAGS)' -p 3 -parallel 6 $(filter-out $(CONCURRENT:./%=dominion/%),$(SLOWEST) $(shell $(GO) list ./...))

## race: the unit tests of concurrent packages, under the race detector
.PHONY: race
race:
	@CGO_ENABLED=1 $(RUN) -tags '$(TAGS)' $(RACE) -p 3 -parallel 4 $(CONCURRENT)

# The system tests take longest, so they begin first and the others run beside them.
## fleet: tests with whole fleets of processes, the released programs among them
.PHONY: fleet
fleet: $(PROGRAMS)
	@$(RUN) -tags 'system,faults,$(if $(DOMINION_NIGHT),night),$(TAGS)' -run '^Test(Fleet|Faults)' -p 2 -parallel 8 \
	  ./internal/systemtest/ $(filter-out ./internal/systemtest/,$(call tagged,(system|faults)))

## test-install: packages, setup and the install line on fresh systems (when root), and the README's commands
.PHONY: test-install
test-install: setup $(if $(DOMINION_NIGHT),$(firstword $(RELEASED)))
	@$(MAKE) -s packages DIST=.test/dist $(if $(DOMINION_NIGHT),,ARCHS=$$($(GO) env GOARCH))
	@$(RUN) -tags installtest,$(if $(DOMINION_NIGHT),night) -parallel 4 ./packaging/

## manual: follow the manual on fresh systems, and write changed output into its pages (when root)
.PHONY: manual
manual: setup
	@$(MAKE) -s packages DIST=.test/dist ARCHS=$$($(GO) env GOARCH)
	@UPDATE_MANUAL=1 $(RUN) -tags installtest -run TestManual ./packaging/

## screenshots: every page of the console in .test/screenshots, and the README's picture
.PHONY: screenshots
screenshots: setup $(BIN)/dominion
	@mkdir -p .test/screenshots
	@UPDATE_MANUAL=1 DOMINION_SCREENSHOTS=$(CURDIR)/.test/screenshots $(RUN) -tags system -run 'Demo|Browser' ./internal/console/

## test-boot: virtual machines boot from an overlord (Debian packages and a kernel, when root)
BOOT = $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/dominion/boot
.PHONY: test-boot
test-boot: setup build
	@tools/setup-boot.sh '$(BOOT)'
	@DOMINION_BOOT_KERNEL='$(BOOT)/kernel' $(RUN) -tags boottest -run TestBoot ./internal/provision/boot/

## boots: test-boot with each of Debian's kernels and firmwares, of which a night has one
.PHONY: boots
boots:
	@DOMINION_NIGHT=1 DOMINION_ALL_BOOTS=1 $(MAKE) --no-print-directory test-boot

## night: what takes too long for each change
.PHONY: night
night: setup
	@$(call summarised,vulncheck check-portable full fuzz-share)

.PHONY: check-portable
check-portable:
	@export GOOS=darwin && $(GO) vet $$(GO='$(GO)' tools/portable.sh)

## full: make test at full size, with nearly all unit tests under the race detector
.PHONY: full
full:
	@DOMINION_NIGHT=1 $(MAKE) --no-print-directory -k race-and-systems fleet

# These packages start no goroutine, and the detector would make their large inputs take a quarter of an hour.
SEQUENTIAL = $(addprefix dominion/,internal/mask internal/provision/nodefile internal/repotest target)
.PHONY: race-and-systems
race-and-systems: setup build $(RELEASED)
	@$(MAKE) --no-print-directory -k -j2 -o build -o setup $(RELEASED:%=-o %) test-boot race test-install unit \
	  CONCURRENT='$(filter-out $(SEQUENTIAL),$(shell $(GO) list ./...))'

## years: three years pass over a fleet on each store (DOMINION_WEEKS=n: as many weeks)
.PHONY: years
years: setup $(BIN)/dominion-clock
	@DOMINION_NIGHT=1 DOMINION_WEEKS=$${DOMINION_WEEKS:-156} $(RUN) -tags system -run TestFleetYears -parallel 2 -timeout 150m ./internal/systemtest/

## shake: unit and fleet tests on a build that sleeps at random
.PHONY: shake
shake: setup
	@rm -rf .test/shake/src && mkdir -p .test/shake/src
	@$(GO) run ./internal/shake/overlay $(CURDIR)/.test/shake/src >.test/shake/overlay.json \
	  $$($(GO) list -deps -f '{{if and .Module .Module.Main}}{{range .GoFiles}}{{$$.Dir}}/{{.}} {{end}}{{end}}' ./cmd/...)
	@$(MAKE) --no-print-directory -k unit fleet CONCURRENT= TAGS=shake BIN=.test/shake OVERLAY=.test/shake/overlay.json

## soak: 200 machines, 20 orders, and 40 by the map, while everything breaks (DOMINION_SEED repeats a run)
.PHONY: soak
soak: $(BIN)/dominion-faults
	@$(RUN) -tags soak -run TestSoak -timeout 90m ./internal/fleettest/

## fuzz: each fuzz test for FUZZTIME
FUZZTIME = 60s
.PHONY: fuzz
fuzz:
	@tools/fuzz.sh $(FUZZTIME)

## fuzz-share: 15 minutes for a seventh of the fuzz tests, another on each day of the week (FUZZDAY=0 to 6)
.PHONY: fuzz-share
fuzz-share:
	@tools/fuzz.sh share 15

## mutate: how many of DRAWS conditions make quick misses when they are disabled (DOMINION_SEED repeats a draw)
DRAWS = 60
MUTATE = $(addprefix internal/,overlord job minion upgrade pki policy)
.PHONY: mutate
mutate:
	@$(GO) run ./internal/repotest/mutate -n $(DRAWS) $(if $(DOMINION_SEED),-seed $(DOMINION_SEED)) $(MUTATE)

## vulncheck: govulncheck, where its database can be reached
.PHONY: vulncheck
vulncheck:
	@tools/vulncheck.sh

## bench: every budget and every promised time beside its measured figure
.PHONY: bench
bench:
	@$(MAKE) --no-print-directory -k -j1 budgets promises

.PHONY: budgets
budgets: build $(firstword $(RELEASED))
	@DOMINION_PROGRAMS=$(abspath $(BIN)) $(GO) test -p 1 -tags bench,fleet -run TestBudgets -count=1 -v -timeout 60m $(call tagged,bench)

## bench-scale: time, CPU and memory for 19,000 simulated machines at one overlord, 95,000 below five, and large copies
.PHONY: bench-scale
bench-scale: build
	@DOMINION_PROGRAMS=$(abspath $(BIN)) $(GO) test -p 1 -tags bench,fleet -run TestScale -count=1 -v -timeout 40m \
	  ./internal/fleettest/ ./internal/systemtest/

## promises: the tests that promise a time, one after the other
.PHONY: promises
promises: $(PROGRAMS)
	@for run in unit race fleet test-install; do [ -s .test/$$run.json ] || $(MAKE) --no-print-directory $$run || exit; done
	@DOMINION_PROGRAMS=$(abspath $(BIN)) tools/promises.sh .test/unit.json .test/race.json .test/fleet.json .test/test-install.json

## lint: golangci-lint with the rules of .golangci.yml, go vet, staticcheck and gofumpt among them; ruff, mypy, shellcheck, tsc, oxlint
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
	$(GO) test ./internal/builtin -count=1 -update
	$(GO) test ./module -run TestDocs -count=1 -update
	$(GO) test ./internal/overlord/settings -run TestConfigurationPage -count=1 -update
	$(GO) test ./internal/overlord/access -run TestRightsPage -count=1 -update

## help: this list
.PHONY: help
help:
	@sed -n 's/^## //p' Makefile
