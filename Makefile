# "make run" starts three nodes on this machine, and "make test" runs the fast tests. Both need only Go.
# Start with docs/internals/contributing.md, which leads to the other targets.

GO      ?= go
PYTHON  ?= python3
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
	rm -rf bin client/typescript/dist
	find client cmd -type d \( -name node_modules -o -name target \) -prune -exec rm -rf {} +

# Tests, in four tiers.
# The slowest packages start first, so that none of them is left running alone at the end.
# With -short, the slowest tests omit their repeated cases, which test-seeds runs.
test:
	$(TEST) -short ./cluster ./cluster/systemtest ./...
# With several threads, the timers of a synctest bubble can crash the race detector (Go issue 78156).
# CI runs this tier at a low priority, where one package can wait for the CPU beyond the default limit of 10 minutes.
test-race:
	$(RACE) $(TEST) -short -race -cpu 1 -timeout 30m -skip TestEveryBitOf $$($(GO) list ./... | grep -vE '/(fsm|wire|docs/tests|conformance|setupcmd)$$')
test-integration: test-processes test-processes-race test-conformance test-client-conformance test-python test-typescript test-java test-deploy
test-nightly: test-releases test-slips test-drill test-conformance-suite test-jobs test-bench test-scaling test-mutants test-seeds \
	test-recipes test-redis-libraries test-bun-deno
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
test-deploy: build
	cd deploy && $(INTEGRATION) -skip '$(SCALING_TESTS)' ./...
	for module in client/examples client/gocronlock cluster/clustertest/browser cmd/holdfast/internal/redisgateway/libraries; do (cd $$module && $(INTEGRATION) ./...) || exit; done

# The other clients. Each target uses the runtimes on the PATH, and prints their versions. .ci/runtimes provides others.
PYTEST = python=$$(.ci/venv client/python/requirements/test.txt) && cd client/python && "$$python" --version && "$$python" -m pytest -q -rs
NPM    = cd client/typescript && node --version && npm ci && npm
MVN    = mvn --batch-mode --no-transfer-progress --show-version -Dmaven.compiler.failOnWarning --file client/java/all.xml
CONFORMANCE = $(INTEGRATION) -run 'TestConformance$$' ./client/conformance -adapter
test-python: build
	$(PYTEST)
test-typescript: build
	$(NPM) test
test-java: build
	$(MVN) verify
test-client-conformance: test-python-conformance test-typescript-conformance test-java-conformance
test-python-conformance: build
	$(PYTHON) --version
	$(CONFORMANCE) '$(PYTHON) client/python/conformance/adapter.py'
	$(CONFORMANCE) '$(PYTHON) client/python/conformance/adapter_aio.py'
test-typescript-conformance: build
	node --version
	client/typescript/build
	$(CONFORMANCE) client/typescript/conformance/adapter
# A new JVM needs over half a second of CPU for its first TLS handshake, so 20 of them on two cores exceed their time limit.
test-java-conformance: build
	java --version
	client/java/conformance/run
	$(CONFORMANCE) client/java/conformance/adapter -cases 10

# The parts of test-nightly.
test-recipes: test-python-recipes test-typescript-recipes test-java-recipes
test-python-recipes: build
	$(PYTEST) -m nightly
test-typescript-recipes: build
	$(NPM) run test:nightly
test-java-recipes: build
	$(MVN) -Pnightly test -Dgroups=nightly
test-java-installation: build
	$(MVN) -Pnightly test -Dgroups=installation
test-bun-deno: build
	bun --version && deno --version
	$(NPM) run test:bun-deno
test-redis-libraries: build
	cd cmd/holdfast/internal/redisgateway/libraries && $(INTEGRATION) -tags $(TAGS),integration,nightly -run 'Test(Node|Java)Libraries'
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
lint test-deploy test-redis-libraries test-bench test-scaling test-seeds test-kubernetes: GOFLAGS += $(TEST_LIBRARIES:%='-gcflags=%/...=-l -dwarf=false')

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
