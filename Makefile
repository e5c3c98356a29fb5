# "make run" starts three nodes on this machine, and "make test" runs the fast tests. Both need only Go.
# "make help" lists the targets whose rules have a comment that starts with "##", and the parts of the slower tiers.
# docs/internals/contributing.md explains how to make a change.

GO      ?= go
PYTHON  ?= python3
TAGS    := hashicorpmetrics
BIN     := bin/holdfast
VERSION := $(shell git describe --tags --exclude 'client/*' --always --dirty 2>/dev/null || echo dev)
LDFLAGS := -X github.com/holdfast-lock/holdfast/cmd/holdfast/internal/command.version=$(VERSION)

# The program and the tests are compiled alike, so they share the build cache.
export CGO_ENABLED := 0
export GOFLAGS := $(shell $(GO) env GOFLAGS 2>/dev/null) -trimpath
export GO PYTHON
COMPILE = $(GO) build -tags $(TAGS) -ldflags '$(LDFLAGS)'
GOTEST ?= $(GO) test
NOCACHE = -count=1
TEST    = $(GOTEST) $(NOCACHE) -vet=off -tags $(TAGS)
RACE   := CGO_ENABLED=1 GORACE=atexit_sleep_ms=0

.PHONY: $(shell sed -n 's/^\([a-z][a-z -]*\):.*/\1/p' Makefile)

##@ Run and build
run: build ## start three nodes on this machine (the default)
	$(BIN) dev
build: ## build bin/holdfast
	$(COMPILE) -o $(BIN) ./cmd/holdfast
docs: build ## rewrite the command-line reference
	$(BIN) docs docs/reference/cli.md
clean: ## remove build output
	rm -rf bin client/typescript/dist
	find client cmd -type d \( -name node_modules -o -name target \) -prune -exec rm -rf {} +
help: ## list the targets
	@awk -F ':.*## ' '/^##@ / { print substr($$0, 5) } /^[a-z-]+:.*## / { printf "  %-17s %s\n", $$1, $$2 } \
		/^test-(integration|nightly):/ { gsub(/^[^ ]* | stress-new| ##.*/, ""); printf "    %s\n", $$0 }' Makefile

##@ Test
# The build tags of a test's file say its tier, and internal/tests/tiers/targets.go gives each test to a target below.
# With -short, the slowest tests omit their repeated cases, which the nightly tier runs.
TIERS = $(GO) run ./internal/tests/tiers
OWN_TESTS = $(TIERS) run $@ --
# Tests in virtual time hand the CPU from one goroutine to the next, so a second thread mostly spins. They also
# allocate much and keep little.
test test-system: NOCACHE = $(if $(filter-out 0 false,$(CI) $(FRESH)),-count=1)
test: ## the fast tests, which need only Go; FRESH=1 ignores cached results
	GOGC=400 $(OWN_TESTS) $(TEST) -short -cpu 1
test-system: ## whole clusters under faults, in virtual time
	GOGC=400 $(OWN_TESTS) $(TEST) -short

# With several threads, the timers of a synctest bubble can crash the race detector (Go issue 78156).
RACE_TEST = $(RACE) $(TEST) -short -race -cpu 1 -timeout 60m
# Prints each package with its tests' imports. Those that import package virtual run whole clusters.
TEST_IMPORTS = $(GO) list -f '{{.ImportPath}} {{.TestImports}} {{.XTestImports}}' ./...
test-race: ## the concurrent packages, with the race detector
	$(RACE_TEST) -skip TestEveryBitOf $$($(TEST_IMPORTS) | grep -vE 'testutil/virtual|^[^ ]*/(fsm|wire|docs/tests|conformance|setupcmd|tiers) ' | cut -d ' ' -f 1)

test-integration: test-processes test-deploy test-modules test-conformance test-python test-typescript test-java ## real processes, deployments and the other clients; needs root
test-nightly: test-hosts test-rollouts test-packaging test-recipes test-jobs test-cases test-seeds test-races test-mutants stress-new ## the slow tests; needs root

LAST_RELEASE = $(shell tail -n 1 .ci/releases | cut -d ' ' -f 1)
stress-new: build ## repeat the Go tests that have changed since SINCE, or the last release
	$(TIERS) stress -since $(or $(SINCE),$(LAST_RELEASE)) $(if $(COUNT),-count $(COUNT)) $(if $(BUDGET),-budget $(BUDGET))

# Parts of test-integration. Their tests mostly wait, so more of them run at once than there are cores.
INTEGRATION = $(TEST),integration -timeout 15m -parallel 5 -artifacts -outputdir $(CURDIR)/bin
MODULES := client/examples client/gocronlock cmd/holdfast/internal/browser cmd/holdfast/internal/redisgateway/libraries .ci/apicheck
# A build that a test starts would take the cores from the tests that run beside it in real time.
build-tests: build ## compile the integration tests and the programs that they run
	$(INTEGRATION) -run TestProgramsBuild ./internal/tests/clustertest
	client/typescript/build
	client/java/conformance/run
	cd deploy && $(GO) tool helm version
	for module in . deploy $(MODULES); do $(GO) -C $$module list -tags $(TAGS),integration -test -deps -export ./... >/dev/null || exit; done
test-processes test-deploy test-modules: build
	$(OWN_TESTS) $(INTEGRATION) -short

# The targets of the other clients use the runtimes on the PATH, and print their versions.
PYTEST = python=$$(.ci/venv client/python/requirements/test.txt) && cd client/python && "$$python" --version && "$$python" -m pytest -q -rs
NPM    = cd client/typescript && node --version && npm
MVN    = mvn --batch-mode --no-transfer-progress --show-version -Dmaven.compiler.failOnWarning --file client/java/all.xml
# Several targets use these modules at once, so they are installed only if the lock file has changed.
NODE_MODULES := client/typescript/node_modules/.package-lock.json
$(NODE_MODULES): client/typescript/package-lock.json
	cd client/typescript && npm ci --no-audit --no-fund
CONFORMANCE = $(INTEGRATION) -run 'TestConformance$$' ./client/conformance -adapter
test-conformance: build
	$(OWN_TESTS) $(INTEGRATION) -short
# Each case of the conformance suite starts an adapter, so its start must be cheap. The default interpreter is named by its path,
# which bypasses a shim such as pyenv's. The client is compiled first, because PYTHONDONTWRITEBYTECODE would have each adapter compile it.
INTERPRETER = $(if $(filter file,$(origin PYTHON)),$$($(PYTHON) -c 'import shlex, sys; print(shlex.quote(sys.executable))'),$(PYTHON))
test-python: build
	$(PYTEST)
	$(PYTHON) -m compileall -q client/python/src client/python/conformance
	$(CONFORMANCE) "$(INTERPRETER) client/python/conformance/adapter.py"
	$(CONFORMANCE) "$(INTERPRETER) client/python/conformance/adapter_aio.py"
test-typescript: build $(NODE_MODULES)
	$(NPM) test
	client/typescript/build
	$(CONFORMANCE) client/typescript/conformance/adapter
# A new JVM needs over half a second of CPU for its first TLS handshake, so 20 of them on two cores exceed their time limit.
test-java: build
	$(MVN) verify
	client/java/conformance/run
	$(CONFORMANCE) client/java/conformance/adapter -cases 10

# Parts of test-nightly. Each runs one package at a time, because most of their tests depend on real time.
NIGHTLY = $(INTEGRATION) -timeout 30m -p 1
test-hosts test-rollouts test-packaging test-cases: build
	$(OWN_TESTS) $(NIGHTLY)
test-jobs: build
	$(OWN_TESTS) $(NIGHTLY) -v
test-recipes: build $(NODE_MODULES)
	$(PYTEST) -m nightly
	$(NPM) run test:nightly
	.ci/bun-deno sh -c 'bun --version && deno --version && $(NPM) run test:bun-deno'
	$(MVN) -Pnightly test -Dgroups=nightly
	$(OWN_TESTS) $(NIGHTLY)
test-seeds:
	TEST='$(TEST)' .ci/seeds $(SEED)
# The fleets are raced in test-long.
export FLEET_TESTS := TestLargeFleet|TestFleetWithoutSessions
RACED = client cmd/holdfast/internal/redisgateway cmd/holdfast/internal/supervise internal/tests/clustertest/faults_test.go
test-races: build
	$(RACE_TEST) -skip '$(FLEET_TESTS)' $$($(TEST_IMPORTS) | grep testutil/virtual | cut -d ' ' -f 1)
	$(RACE) $(TIERS) run test-processes $(RACED) -- $(INTEGRATION) -race -skip TestFaults
test-mutants:
	$(OWN_TESTS) $(TEST) -timeout 40m

# This is a step of a release. It ignores KUBECONFIG, which a shell may have set to production.
# The CPU requests of four test clusters do not fit on a machine with two cores.
test-kubernetes: ## the chart and the manual's procedures, on the cluster in TEST_KUBECONFIG
	$(if $(TEST_KUBECONFIG),,$(error name the kubeconfig of a test cluster in TEST_KUBECONFIG; see docs/internals/releasing.md))
	$(MAKE) build
	$(OWN_TESTS) $(TEST) -v -timeout 2h -parallel 2 -args \
		-live.kubeconfig '$(abspath $(TEST_KUBECONFIG))' -live.load '$(LOAD_IMAGE)'

test-long: ## the fault tests at a larger scale, and real processes with the race detector
soak: ## the fault tests at full scale, which takes hours
fuzz: ## every fuzz target, for FUZZTIME each
drill: ## a failover drill of ROUNDS rounds on a temporary cluster
test-long soak fuzz drill: build
	.ci/long $@

##@ Check
lint: $(NODE_MODULES) ## check the formatting, and run the linters and type checkers of all languages
	.ci/lint
vulncheck: ## look for known vulnerabilities
	.ci/vulncheck
# The releases are in .ci/releases, and the listing is .ci/api.txt.
api: ## compare the promised Go API with the last release and its listing; UPDATE=1 rewrites the listing
	cd .ci/apicheck && $(GO) run . $(if $(UPDATE),-update) "$(CURDIR)"

# Only tests use these large libraries. They compile a third faster without inlining and debug information.
TEST_LIBRARIES := k8s.io sigs.k8s.io helm.sh github.com/grafana github.com/redis github.com/chromedp
lint build-tests test-deploy test-modules test-rollouts test-packaging test-recipes test-seeds test-kubernetes stress-new: GOFLAGS += $(TEST_LIBRARIES:%='-gcflags=%/...=-l -dwarf=false')

##@ Measure
bench: ## microbenchmarks in benchstat's format, COUNT times each
	@$(GO) test -tags $(TAGS) -run '^$$' -bench . -benchmem -count $(or $(COUNT),1) \
		./client ./cluster/frontend ./cluster/internal/audience ./fsm ./wire \
		./cluster/secure ./cmd/holdfast/internal/settings ./cmd/holdfast/internal/setupcmd ./cmd/holdfast/internal/table
compare: ## throughput, latency and failover beside Redis, etcd and ZooKeeper
	deploy/bench/compare -parts libraries,rows,failover,renewals,network
growth: ## the rate as callers and held locks grow
limits: ## memory, disk use and restart times at the capacity limits
growth limits:
	deploy/bench/$@

# Each run of a fleet has a process of its own, so that it can report its peak memory.
SIZES  ?= 1000 5000
ALL_EVENTS := crash rolling restart balancer
EVENTS ?= $(ALL_EVENTS)
fleet: ## large fleets in virtual time, by SIZES and EVENTS
	$(if $(filter-out $(ALL_EVENTS),$(EVENTS)),$(error EVENTS takes any of: $(ALL_EVENTS)))
	@for size in $(SIZES); do for event in $(EVENTS); do \
		GOMEMLIMIT=$${GOMEMLIMIT:-14GiB} $(TEST) -v -timeout 0 -run TestLargeFleet/$$event ./internal/tests/systemtest \
			-fleet $$size -fleet.handshake 900us $(FLEET_FLAGS) || failed=1; \
	done; done; exit $${failed:-0}

##@ Package
IMAGE      ?= holdfast:latest
IMAGE_ARCH ?= $(shell $(GO) env GOARCH)
PACKAGE     = cd deploy && GOOS= GOARCH= $(GO) run ./release -go '$(GO)' -version '$(VERSION)'
image: build ## the container image of the working tree, as IMAGE
	$(PACKAGE) -arch $(IMAGE_ARCH) image '$(IMAGE)'
deb: build ## the Debian package of the working tree
	$(PACKAGE) -arch $(shell $(GO) env GOARCH) deb '$(abspath $(BIN)).deb'
site: ## the manual as a site with search, in bin/site; needs Python, and fails at a broken link or wrong nesting
	rm -rf bin/manual
	$(PACKAGE) manual '$(abspath bin/manual)'
	deploy/site/build bin
	@echo 'To read it at http://127.0.0.1:8000/, run: $(PYTHON) -m http.server --bind 127.0.0.1 --directory bin/site'
release: ## every release artifact of the current commit
	$(PACKAGE) -python '$(PYTHON)' -platforms '$(PLATFORMS)' all
