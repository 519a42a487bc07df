# kubectl-ha. `make help` lists the targets.

GO        ?= go
BIN       := bin
E2E_FLAGS ?= -skip '$(TORTURE)|TestIncidents'
E2E_PACKAGES ?= ./test/lab/... ./test/e2e
RACE_PACKAGES ?= ./...
TAG       ?= dev
IMAGE     ?= ghcr.io/kubectl-ha/ha-syncer:$(TAG)
RELEASE_URL ?= https://github.com/kubectl-ha/kubectl-ha/releases/download/$(TAG)
# The hosts' architectures, for the syncer's image and helper.
ARCHS     ?= amd64 arm64
LAB       := $(GO) run ./test/lab/labctl
PREFIX    ?= /usr/local
LINT      := $(GO) run github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0
ACTIONLINT := $(GO) run github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
# v2.15.0 and v2.15.1 change checksums.txt after signing it.
GORELEASER := $(GO) run github.com/goreleaser/goreleaser/v2@v2.16.0
# All targets use the same flags, so they share Go's build cache. Only the race detector needs its own build. `make lint`
# runs go vet, so the tests don't. No executable keeps its debug information, so the compiler doesn't have to write that.
export GOFLAGS := $(strip $(GOFLAGS) -trimpath -vet=off -gcflags=all=-dwarf=false)
export CGO_ENABLED := 0
# kubectl finds plugins by the names of their executables. They're all links to the same one.
PLUGINS := ha_init ha_join ha_eject etcd_members

.PHONY: help
help: ## List the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  %-17s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: build
build: helpers ## Build the plugins, the syncer and its helper into bin/
	$(GO) build -ldflags '-s -w' -o $(BIN)/ ./cmd/kubectl-ha
	for plugin in $(PLUGINS); do ln -sf kubectl-ha $(BIN)/kubectl-$$plugin || exit 1; done
	GOOS=linux $(GO) build -ldflags '-s -w' -o $(BIN)/ ./cmd/ha-syncer

.PHONY: helpers
helpers:
	for arch in $(ARCHS); do GOOS=linux GOARCH=$$arch $(GO) build -ldflags '-s -w' \
		-o $(BIN)/ha-lb-helper-$$arch ./cmd/ha-lb-helper || exit 1; done

.PHONY: install
install: build ## Install the plugins, their completion scripts and the syncer's helper in PREFIX/bin (default: /usr/local/bin)
	install -d $(DESTDIR)$(PREFIX)/bin
	install -m 755 $(BIN)/kubectl-ha $(ARCHS:%=$(BIN)/ha-lb-helper-%) completion/kubectl_complete-* $(DESTDIR)$(PREFIX)/bin
	for plugin in $(PLUGINS); do ln -sf kubectl-ha $(DESTDIR)$(PREFIX)/bin/kubectl-$$plugin || exit 1; done

.PHONY: release
release: ## Run goreleaser like the release workflow (RELEASE_FLAGS='--snapshot --skip=sign' publishes nothing)
	$(GORELEASER) release --clean $(RELEASE_FLAGS)

.PHONY: release-snapshot
release-snapshot: ## Build a release for all platforms and a krew index in dist/, without publishing them
	$(GO) run ./test/krew/snapshot -out dist

# The syncer's files in a release, and the list of their URLs and checksums that .goreleaser.yaml links into the plugins.
.PHONY: syncer-files
syncer-files: image helpers
	cd $(BIN) && sha256sum ha-syncer.tar $(ARCHS:%=ha-lb-helper-%) >syncer-files.sha256
	awk '{ print "$(RELEASE_URL)/" $$2 "#" $$1 }' $(BIN)/syncer-files.sha256 | paste -s -d , - >$(BIN)/syncer-files

.PHONY: image
image: ## Build the syncer's image as an OCI archive in bin/ (IMAGE=name:tag)
	for arch in $(ARCHS); do GOOS=linux GOARCH=$$arch $(GO) build -ldflags '-s -w' \
		-o $(BIN)/image/ha-syncer-$$arch ./cmd/ha-syncer || exit 1; done
	$(GO) run ./manifests/image -o $(BIN)/ha-syncer.tar -name $(IMAGE) \
		$(foreach arch,$(ARCHS),linux/$(arch)=$(BIN)/image/ha-syncer-$(arch))

# The end-to-end tests in `make test`: one run of each main task. TestEjectUnderLoad also joins a host.
CORE := ^(TestBareHosts|TestUpdate|TestEjectUnderLoad|TestFailover)
# The parts of these tests that `make test` skips.
NOT_CORE := TestUpdate/rollback|TestEjectUnderLoad/(the_leader|down_to_one)
# The packages that `make test` also checks for races. Those that use client-go would need five minutes to build again.
CORE_RACE := $(addprefix ./pkg/,haproxy host k0s lbclient lbhelper report step)
# Slow end-to-end tests, which interrupt commands and break hosts in many ways.
TORTURE := TestInterrupted|TestFaults|TestUpdateFaults|TestSyncerFaults|TestSyncerBesidePlugins|TestUpload|TestFewControllers|AddressFaults|TestIPv6|TestRecoverFaults|TestMove|TestRestore|TestRotate

.PHONY: test
test: ## Run the tests that every change has to pass
	@RACE_PACKAGES='$(CORE_RACE)' E2E_PACKAGES=./test/e2e E2E_FLAGS="-run '$(CORE)' -skip '$(TORTURE)|$(NOT_CORE)'" ./test/all.sh

.PHONY: unit
unit: ## Run the unit tests, and the simulator's fixed set of scenarios
	$(GO) test ./...

.PHONY: race
race: ## Run the unit tests with the race detector
	CGO_ENABLED=1 $(GO) test -race $(RACE_PACKAGES)

.PHONY: simulate
simulate: ## Run random commands and faults in memory until a rule breaks (SCENARIOS=100000; SEED=N repeats a run)
	$(GO) test -count=1 -timeout 0 -v -run TestSimulate ./test/simulator -seed $(or $(SEED),0) -scenarios $(or $(SCENARIOS),100000)

.PHONY: simulate-bugs
simulate-bugs: ## Put real bugs back, and measure how soon the simulator finds them (BUG=name)
	GO=$(GO) ./test/simulator/bugs.sh $(BUG)

.PHONY: haproxy
haproxy: ## Test pkg/haproxy and the syncer's helper with a real HAProxy
	./test/haproxy.sh

.PHONY: krew
krew: ## Test installing the plugins with krew (KREW_ARCHIVES=dist uses the files of a snapshot)
	KREW_ARCHIVES=$(abspath $(KREW_ARCHIVES)) $(GO) test -tags krew -count=1 -timeout 1h -v ./test/krew/

.PHONY: browser
browser: ## Test the syncer's web page in headless Chromium
	./test/browser.sh

.PHONY: alerts
alerts: ## Test the syncer's alerts with promtool
	./test/alerts.sh

.PHONY: standin
standin: ## Test the lab's stand-in for k0s
	cd test/lab/k0s && $(GO) test ./...

.PHONY: e2e
e2e: build ## Run the end-to-end tests, except the slow ones (K0S_BINARY=/path/to/k0s, E2E_FLAGS='-run TestName')
	KUBECTL_HA_CHECK_PREDICTIONS=1 $(GO) test -tags e2e -count=1 -timeout 3h -p 1 -parallel 1 -v $(E2E_FLAGS) $(E2E_PACKAGES)

.PHONY: torture
torture: ## Run the slow end-to-end tests
	$(MAKE) e2e E2E_PACKAGES=./test/e2e E2E_FLAGS="-run '$(TORTURE)'"

.PHONY: incidents
incidents: ## Break a control plane in many ways, and run the fix that ha status prints (INCIDENT='part of a name')
	$(MAKE) e2e E2E_PACKAGES=./test/e2e E2E_FLAGS="-run 'TestIncidents/$(INCIDENT)'"

.PHONY: journey
journey: ## Install a release with krew, and do the README's tasks on one cluster (a real k0s; SEED=N repeats an order)
	$(GO) test -tags journey -count=1 -timeout 60m -v ./test/journey -seed $(or $(SEED),0) -only '$(ONLY)'

.PHONY: endurance
endurance: build ## Run random commands and faults until a rule breaks (DURATION=2h; SEED=N repeats a run)
	$(GO) build -o $(BIN)/ ./test/lab/delay
	$(GO) test -tags e2e,endurance -count=1 -timeout 0 -v -run TestEndurance ./test/e2e/ -seed $(or $(SEED),0) -duration $(or $(DURATION),2h) -only '$(ONLY)'

.PHONY: fuzz
fuzz: ## Run each fuzz test for 30 seconds
	./test/fuzz.sh

.PHONY: lint
lint: ## Run golangci-lint, which also checks which packages import each other, and actionlint
	$(LINT) run ./...
	$(ACTIONLINT)

.PHONY: demo
demo: build ## Create a highly available control plane in containers
	./test/demo.sh up

.PHONY: demo-down
demo-down: ## Remove the demo
	./test/demo.sh down

.PHONY: recordings
recordings: build ## Update the recordings in docs/recordings
	./test/recordings.sh

.PHONY: bench-init
bench-init: build ## Compare ha init with a minimal script, and measure it with two load balancers
	./test/bench-init.sh
	$(GO) test -tags e2e,bench -count=1 -v -run TestBenchInit ./test/e2e/

.PHONY: bench-help
bench-help: build ## Measure how long the plugins take to start
	./test/bench-help.sh

.PHONY: bench-status
bench-status: build ## Measure commands that have nothing to do, far from the hosts (ROUND_TRIP=100ms)
	$(GO) build -o $(BIN)/ ./test/lab/delay
	$(GO) test -tags e2e,bench -count=1 -timeout 30m -v -run TestBenchStatus ./test/e2e/ -round-trip $(or $(ROUND_TRIP),100ms)

.PHONY: bench-eject
bench-eject: build ## Compare ha eject and ha join with a minimal script
	./test/bench-eject.sh

.PHONY: bench-update
bench-update: build ## Measure ha apply under load, and with 200 simulated workers (15 minutes; K0S_UPGRADE=/path/to/newer/k0s)
	$(GO) build -o $(BIN)/ ./test/lab/delay
	$(GO) test -tags e2e,bench -count=1 -timeout 60m -v -run TestBenchUpdate ./test/e2e/

.PHONY: bench-apply
bench-apply: build ## Make one large edit under load, and measure a second run (10 minutes; K0S_BINARY and the newer K0S_UPGRADE)
	$(GO) build -o $(BIN)/ ./test/lab/delay
	$(GO) test -tags e2e,bench -count=1 -timeout 60m -v -run TestBenchApply ./test/e2e/

.PHONY: bench-reboot
bench-reboot: build ## Measure what clients notice while all hosts reboot (15 minutes)
	$(GO) test -tags e2e,bench -count=1 -timeout 60m -v -run TestBenchReboot ./test/e2e/

.PHONY: bench-rotate
bench-rotate: build ## Replace all keys twice under load, and go back once (a real k0s; 40 minutes)
	$(GO) build -o $(BIN)/ ./test/lab/apiuser
	$(GO) test -tags e2e,bench -count=1 -timeout 90m -v -run TestBenchRotate ./test/e2e/

.PHONY: bench-upgrade
bench-upgrade: build ## Measure an upgrade of controllers and workers with pods (K0S_BINARY and the newer K0S_UPGRADE)
	$(GO) test -tags e2e,bench -count=1 -timeout 60m -v -run TestBenchUpgrade ./test/e2e/

.PHONY: bench-sync
bench-sync: build ## Measure how fast the syncer updates HAProxy (10 minutes)
	$(GO) test -tags e2e,bench -count=1 -timeout 60m -v -run TestBenchSync ./test/e2e/

.PHONY: bench-failover
bench-failover: build ## Measure failover between two load balancers
	$(GO) test -tags e2e,bench -count=1 -timeout 60m -v -run TestBenchFailover ./test/e2e/

.PHONY: bench-recover
bench-recover: build ## Measure recovery after losing two of three controllers, and restores (K0S_UPGRADE also undoes an upgrade)
	$(GO) test -tags e2e,bench -count=1 -timeout 60m -v -run TestBenchRecover ./test/e2e/

.PHONY: bench-cost
bench-cost: build ## Measure the syncer's memory and CPU usage with 5,000 workers
	$(GO) test -tags e2e,bench -count=1 -timeout 60m -v -run TestBenchCost ./test/e2e/
