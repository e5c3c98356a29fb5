# "make run" starts three nodes on this machine, and "make test" runs the fast tests. Both need only Go.
# Start with docs/internals/contributing.md, which leads to the other targets.

GO      ?= go
PYTHON  ?= /usr/bin/python3
TAGS    := hashicorpmetrics
BIN     := bin/holdfast
VERSION := $(shell git describe --tags --exclude 'client/*' --always --dirty 2>/dev/null || echo dev)
LDFLAGS := -X github.com/holdfast-lock/holdfast/cmd/holdfast/command.version=$(VERSION)

# The program and the tests are compiled alike, so they share the build cache.
export CGO_ENABLED := 0
export GOFLAGS := $(shell $(GO) env GOFLAGS 2>/dev/null) -trimpath
export GO PYTHON
COMPILE = $(GO) build -tags $(TAGS) -ldflags '$(LDFLAGS)'
GOTEST ?= $(GO) test
TEST    = $(GOTEST) -count=1 -vet=off -tags $(TAGS)
RACE   := CGO_ENABLED=1 GORACE=atexit_sleep_ms=0

.PHONY: $(shell sed -n 's/^\([a-z][a-z -]*\):.*/\1/p' Makefile)

run: build
	$(BIN) dev
build:
	$(COMPILE) -o $(BIN) ./cmd/holdfast
docs: build
	$(BIN) docs docs/reference/cli.md
clean:
	rm -rf bin client/typescript/dist client/java/target

# Tests, in four tiers.
# The slowest packages start first, so that none of them is left running alone at the end.
# With -short, the slowest tests omit their repeated cases, which test-seeds runs.
test:
	$(TEST) -short ./cluster ./cluster/systemtest ./...
# With several threads, the timers of a synctest bubble can crash the race detector (Go issue 78156).
# CI runs this tier at a low priority, where one package can wait for the CPU beyond the default limit of 10 minutes.
test-race:
	$(RACE) $(TEST) -short -race -cpu 1 -timeout 30m -skip TestEveryBitOf $$($(GO) list ./... | grep -vE '/(fsm|wire|docs/tests|conformance|setupcmd)$$')
test-integration: test-processes test-processes-race test-conformance test-python test-typescript test-java test-deploy
test-nightly: test-releases test-slips test-drill test-conformance-suite test-jobs test-bench test-scaling test-mutants test-seeds
test-all: test test-race test-integration test-nightly

# The parts of test-integration. Their tests mostly wait, so more of them run at once than there are cores.
INTEGRATION = $(TEST),integration -timeout 15m -parallel 5 -artifacts -outputdir $(CURDIR)/bin
test-processes: build
	$(INTEGRATION) -short -skip TestScriptAfterMishaps $$(.ci/integration-tests)
RACED = client internal cmd/holdfast/internal/redisgateway cmd/holdfast/supervise cluster/clustertest/faults_test.go
test-processes-race: build
	$(RACE) $(INTEGRATION) -race -skip TestFaults $$(.ci/integration-tests $(RACED))
test-conformance: build
	$(INTEGRATION) -skip '$(SELF_TESTS)' ./client/conformance
test-python: build
	cd client/python && $(PYTHON) -m pytest -q -rs
test-typescript: build
	client/typescript/build
	node --test --test-concurrency=2 --test-reporter=spec client/typescript/test/*.test.mjs
	$(INTEGRATION) -run 'TestConformance$$' ./client/conformance -adapter client/typescript/conformance/adapter
test-java: build
	client/java/mvn-debian test
	client/java/conformance/run
	$(INTEGRATION) -run 'TestConformance$$' ./client/conformance -adapter client/java/conformance/adapter
test-deploy: build
	cd deploy && $(INTEGRATION) -skip '$(SCALING_TESTS)' ./...
	for module in client/examples client/gocronlock cluster/clustertest/browser cmd/holdfast/internal/redisgateway/libraries; do (cd $$module && $(INTEGRATION) ./...) || exit; done

# The parts of test-nightly.
test-releases: build
	$(INTEGRATION) $$(.ci/integration-tests $$(grep -l forEachRelease cluster/clustertest/*_test.go)) -all-releases
test-slips: build
	$(INTEGRATION) -run 'TestRecoverySlips|TestScriptAfterMishaps' ./cluster/clustertest -all-slips
test-drill: build
	$(INTEGRATION) -run TestDrillOnHosts ./cluster/clustertest -whole-drill
SELF_TESTS = ^(TestFaultsAreCaught|TestWithoutFaults)$$
test-conformance-suite: build
	$(INTEGRATION) -run '$(SELF_TESTS)' ./client/conformance
test-jobs: build
	$(INTEGRATION) -v -run TestJobs ./client/conformance -all-faults
test-bench: build
	cd deploy/bench && $(INTEGRATION) ./...
SCALING_TESTS = ^Test(StatefulSet|Chart)Scales$$
test-scaling: build
	cd deploy && $(INTEGRATION) -run '$(SCALING_TESTS)' ./tests
test-mutants:
	$(TEST),integration -timeout 40m -run TestMutants ./cluster/clustertest/mutants
test-seeds:
	TEST='$(TEST)' .ci/seeds $(SEED)

# The Java adapters need frameworks that Debian lacks.
test-java-adapters: build
	.ci/java-adapters

# A step of a release, on a real Kubernetes. It ignores KUBECONFIG, which a shell may have set to production.
test-kubernetes:
	$(if $(TEST_KUBECONFIG),,$(error name the kubeconfig of a test cluster in TEST_KUBECONFIG; see docs/internals/releasing.md))
	$(MAKE) build
	cd deploy/tests && $(TEST),kubernetes -v -timeout 1h -parallel 2 -run '^TestLive(Drill)?$$' \
		-live.kubeconfig '$(abspath $(TEST_KUBECONFIG))' -live.load '$(LOAD_IMAGE)'

# Longer runs: the fault tests at a larger scale, every fuzz target, and a failover drill.
test-long soak fuzz drill: build
	.ci/long $@

lint:
	.ci/lint
vulncheck:
	.ci/vulncheck

# Only tests use these large libraries. They compile a third faster without inlining and debug information.
TEST_LIBRARIES := k8s.io sigs.k8s.io helm.sh github.com/grafana github.com/redis github.com/chromedp
lint test-deploy test-bench test-scaling test-seeds test-kubernetes: GOFLAGS += $(TEST_LIBRARIES:%='-gcflags=%/...=-l -dwarf=false')

# Microbenchmarks in benchstat's format (make bench COUNT=10 > new.txt), and the cluster benchmarks.
bench:
	@$(GO) test -tags $(TAGS) -run '^$$' -bench . -benchmem -count $(or $(COUNT),1) \
		./client ./cluster/frontend ./cluster/internal/audience ./fsm ./wire
compare growth limits:
	deploy/bench/$@

# Large fleets in virtual time. Each run has a process of its own, so that it can report its peak memory.
SIZES  ?= 1000 10000 20000 100000
ALL_EVENTS := crash rolling restart balancer
EVENTS ?= $(ALL_EVENTS)
fleet:
	$(if $(filter-out $(ALL_EVENTS),$(EVENTS)),$(error EVENTS takes any of: $(ALL_EVENTS)))
	@for size in $(SIZES); do for event in $(EVENTS); do \
		GOMEMLIMIT=$${GOMEMLIMIT:-14GiB} $(TEST) -v -timeout 0 -run TestLargeFleet/$$event ./cluster/systemtest \
			-fleet $$size -fleet.handshake 900us $(FLEET_FLAGS) || failed=1; \
	done; done; exit $${failed:-0}

# The container image and the Debian package of the working tree, and every release artifact of the current commit.
IMAGE      ?= holdfast:latest
IMAGE_ARCH ?= $(shell $(GO) env GOARCH)
PACKAGE     = cd deploy && GOOS= GOARCH= $(GO) run ./release -go '$(GO)' -version '$(VERSION)'
image: build
	$(PACKAGE) -arch $(IMAGE_ARCH) image '$(IMAGE)'
deb: build
	$(PACKAGE) -arch $(shell $(GO) env GOARCH) deb '$(abspath $(BIN)).deb'
release:
	$(PACKAGE) -python '$(PYTHON)' -platforms '$(PLATFORMS)' all

# Fails if the Go API has changed incompatibly since a release in .ci/releases, or differs from its listing
# in .ci/api.txt. "make api UPDATE=1" rewrites the listing.
api:
	cd .ci/apicheck && $(GO) test ./... && $(GO) run . $(if $(UPDATE),-update) "$(CURDIR)"
