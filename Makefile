# "make run" starts three nodes on this machine, and "make test" runs the fast tests. Both need only Go.
# "make help" lists all targets, from the comments that start with "##". docs/internals/contributing.md explains how to make a change.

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
	@awk -F ':.*## ' '/^##@ / { printf "%s%s\n", gap, substr($$0, 5); gap = "\n" } \
		/^[a-z-]+:.*## / { printf "  %-28s %s\n", $$1, $$2 }' Makefile

##@ Test, in four tiers
# Tests in virtual time hand the CPU from one goroutine to the next, so a second thread mostly spins. They also
# allocate much and keep little. With -short, the slowest tests omit their repeated cases, which test-seeds runs.
VIRTUAL = GOGC=400 $(TEST) -short -cpu 1
SYSTEM := ./internal/tests/systemtest ./cluster
test test-system: NOCACHE = $(if $(filter-out 0 false,$(CI) $(FRESH)),-count=1)
test: ## the fast tests, which need only Go; FRESH=1 ignores cached results
	$(VIRTUAL) $$($(GO) list ./... | grep -vE '/(systemtest|cluster)$$')
test-virtual: test-system test-race ## the system tests, and the race detector
test-integration: test-processes test-conformance test-client-conformance test-python test-typescript test-java test-deploy test-modules ## real processes, the other clients and deployment; needs root
NIGHTLY = test-race-clusters test-processes-race test-drill-rules test-runbooks test-slips test-releases test-drill test-conformance-suite test-jobs \
	test-programs test-bench test-scaling test-packaging test-mutants test-seeds test-recipes test-redis-libraries test-generated-clients test-bun-deno
test-nightly: $(NIGHTLY) ## the slow tests, mutants and fresh seeds; needs root
test-all: test test-virtual test-integration test-nightly ## all four tiers

##@ Parts of test-virtual
test-system: ## whole clusters under faults, in virtual time
	GOGC=400 $(TEST) -short $(SYSTEM)
# With several threads, the timers of a synctest bubble can crash the race detector (Go issue 78156).
RACE_TEST = $(RACE) $(TEST) -short -race -cpu 1 -timeout 60m
# Prints each package with its tests' imports. Those that import package virtual run whole clusters.
TEST_IMPORTS = $(GO) list -f '{{.ImportPath}} {{.TestImports}} {{.XTestImports}}' ./...
test-race: ## the concurrent packages, with the race detector
	$(RACE_TEST) -skip TestEveryBitOf $$($(TEST_IMPORTS) | grep -vE 'testutil/virtual|^[^ ]*/(fsm|wire|docs/tests|conformance|setupcmd) ' | cut -d ' ' -f 1)

##@ Parts of test-integration
# Their tests mostly wait, so more of them run at once than there are cores.
INTEGRATION = $(TEST),integration -timeout 15m -parallel 5 -artifacts -outputdir $(CURDIR)/bin
MODULES := client/examples client/gocronlock cmd/holdfast/internal/browser cmd/holdfast/internal/redisgateway/libraries
# A build that a test starts would take the cores from the tests that run beside it in real time.
build-tests: build ## compile these tests and the programs that they run
	$(INTEGRATION) -run TestProgramsBuild ./internal/tests/clustertest
	client/typescript/build
	client/java/conformance/run
	cd deploy && $(GO) tool helm version
	for module in . deploy $(MODULES); do $(GO) -C $$module list -tags $(TAGS),integration -test -deps -export ./... >/dev/null || exit; done
test-processes: build ## real processes, sockets and disks
	$(INTEGRATION) -short -skip '$(SLOW_PROCESS_TESTS)|TestScriptAfterMishaps' $$(.ci/integration-tests)
test-conformance: build ## the conformance suite for the Go client and the command
	$(INTEGRATION) -skip '$(SELF_TESTS)|TestJobsFromEveryCaller' ./client/conformance
test-deploy: build ## manifests, the chart and containers
	cd deploy && $(INTEGRATION) -skip '$(SLOW_DEPLOY_TESTS)' ./haproxy ./tests
test-modules: build ## the other Go modules: examples, the status page in a browser, and Redis libraries
	for module in $(MODULES); do (cd $$module && $(INTEGRATION) ./...) || exit; done

##@ Parts of test-integration for the other clients
# Each target uses the runtimes on the PATH, and prints their versions.
PYTEST = python=$$(.ci/venv client/python/requirements/test.txt) && cd client/python && "$$python" --version && "$$python" -m pytest -q -rs
NPM    = cd client/typescript && node --version && npm
MVN    = mvn --batch-mode --no-transfer-progress --show-version -Dmaven.compiler.failOnWarning --file client/java/all.xml
# Several targets use these modules at once, so they are installed only if the lock file has changed.
NODE_MODULES := client/typescript/node_modules/.package-lock.json
$(NODE_MODULES): client/typescript/package-lock.json
	cd client/typescript && npm ci --no-audit --no-fund
CONFORMANCE = $(INTEGRATION) -run 'TestConformance$$' ./client/conformance -adapter
test-python: build ## the Python client's tests
	$(PYTEST)
test-typescript: build $(NODE_MODULES) ## the TypeScript client's tests
	$(NPM) test
test-java: build ## the tests of the Java client and its adapters
	$(MVN) verify
test-client-conformance: test-python-conformance test-typescript-conformance test-java-conformance ## the conformance suite for all three
# Each case starts an adapter, so its start must be cheap. The default interpreter is named by its path, which bypasses a
# shim such as pyenv's. The client is compiled first, because PYTHONDONTWRITEBYTECODE would have each adapter compile it.
INTERPRETER = $(if $(filter file,$(origin PYTHON)),$$($(PYTHON) -c 'import shlex, sys; print(shlex.quote(sys.executable))'),$(PYTHON))
test-python-conformance: build ## only for Python, with threads and with asyncio
	$(PYTHON) --version
	$(PYTHON) -m compileall -q client/python/src client/python/conformance
	$(CONFORMANCE) "$(INTERPRETER) client/python/conformance/adapter.py"
	$(CONFORMANCE) "$(INTERPRETER) client/python/conformance/adapter_aio.py"
test-typescript-conformance: build ## only for TypeScript
	node --version
	client/typescript/build
	$(CONFORMANCE) client/typescript/conformance/adapter
# A new JVM needs over half a second of CPU for its first TLS handshake, so 20 of them on two cores exceed their time limit.
test-java-conformance: build ## only for Java
	java --version
	client/java/conformance/run
	$(CONFORMANCE) client/java/conformance/adapter -cases 10

##@ Parts of test-nightly
# The fleets are raced in test-long.
export FLEET_TESTS := TestLargeFleet|TestFleetWithoutSessions
test-race-clusters: ## the tests of whole clusters in virtual time, with the race detector
	$(RACE_TEST) -skip '$(FLEET_TESTS)' $$($(TEST_IMPORTS) | grep testutil/virtual | cut -d ' ' -f 1)
RACED = client cmd/holdfast/internal/redisgateway cmd/holdfast/internal/supervise internal/tests/clustertest/faults_test.go
test-processes-race: build ## some of test-processes, with the race detector
	$(RACE) $(INTEGRATION) -race -skip TestFaults $$(.ci/integration-tests $(RACED))
test-drill-rules: build ## the drill and the test of each voter under many faults, in virtual time
	$(INTEGRATION) -short ./cmd/holdfast/internal/drill ./cmd/holdfast/internal/rotation
test-recipes: test-python-recipes test-typescript-recipes test-java-recipes ## the manual's recipes in real frameworks
test-python-recipes: build ## only those for Python
	$(PYTEST) -m nightly
test-typescript-recipes: build $(NODE_MODULES) ## only those for TypeScript
	$(NPM) run test:nightly
test-java-recipes: build ## only those for Java and Kotlin
	$(MVN) -Pnightly test -Dgroups=nightly
test-bun-deno: build $(NODE_MODULES) ## the TypeScript client on Bun and Deno
	.ci/bun-deno sh -c 'bun --version && deno --version && $(NPM) run test:bun-deno'
test-redis-libraries: build ## Redis libraries for Java and Node.js, against the gateway
	cd cmd/holdfast/internal/redisgateway/libraries && $(INTEGRATION) -tags $(TAGS),integration,nightly -run 'Test(Node|Java)Libraries'
test-generated-clients: build ## HTTP clients from openapi-generator, against a cluster
	cd deploy && $(INTEGRATION) -tags $(TAGS),integration,nightly -run TestGeneratedClients ./tests
SLOW_PROCESS_TESTS = ^Test(SecuredSetup|RecoveryPage|RecoverySlips|RebuildFromBackup|RebuildWithoutScript|NodesPage|ReplicasPage|ReplicasPageWithoutPause|BootWithoutVolumes|FirstStartByHand|DrillOnHosts|FencingADatabase|TestingExamples|MemoryStaysBounded|JobsAfterCompaction|CertificatesPage|PlannedStop|CloneACluster)$$
test-runbooks: build ## the manual's longer procedures on hosts and databases, the bounds on memory, and a full compaction
	$(INTEGRATION) -short -run '$(SLOW_PROCESS_TESTS)' ./internal/tests/clustertest ./docs/tests
test-slips: build ## every slip in a recovery, and cluster.sh after mishaps
	$(INTEGRATION) -run 'TestRecoverySlips|TestScriptAfterMishaps' ./internal/tests/clustertest -all-slips
test-releases: build ## the upgrade of a stopped cluster from every release
	$(INTEGRATION) -run TestUpgradeOfAStoppedCluster ./internal/tests/clustertest -all-releases
test-drill: build ## a drill with a partition, under 200 jobs
	$(INTEGRATION) -run TestDrillOnHosts ./internal/tests/clustertest -whole-drill
SELF_TESTS = ^(TestFaultsAreCaught|TestWithoutFaults)$$
test-conformance-suite: build ## the conformance suite's tests of itself
	$(INTEGRATION) -run '$(SELF_TESTS)' ./client/conformance
test-jobs: build ## every client's jobs under all faults
	$(INTEGRATION) -v -run TestJobs ./client/conformance -all-faults
test-programs: build ## real servers and launchers under holdfast lock
	$(INTEGRATION) -tags $(TAGS),integration,nightly -v -run TestPrograms ./cmd/holdfast/internal/shapes
test-bench: build ## the benchmarks' own tests
	cd deploy/bench && $(INTEGRATION) ./...
SLOW_DEPLOY_TESTS := ^Test(StatefulSetScales|ChartScales|DrillWithTLS|Exposure|UpgradeFromRelease|Application|RolloutWithStaleDNS|Alerts)$$
SLOW_DEPLOY_TESTS := $(SLOW_DEPLOY_TESTS)|^Test(ProceduresOnASecuredRelease|StatefulSetRecovers|RecoveryDeletesEarlierRevisions|RecoverySavesValues)$$
SLOW_DEPLOY_TESTS := $(SLOW_DEPLOY_TESTS)|^Test(HelmProtectsQuorum|NoCheckBlocksRollback|RefusedUpgradeRollsBack|ComposeTLS|ComposeRecovers|BackupJobWithTLS)$$
test-scaling: build ## scaling, upgrades, recoveries and open ports of the deployments, and the alert rules
	cd deploy && $(INTEGRATION) -run '$(SLOW_DEPLOY_TESTS)' ./tests
test-packaging: build ## the release files, the Debian package and the image
	cd deploy && $(INTEGRATION) ./release
test-mutants: ## check that the tests notice each broken safety rule
	$(TEST),integration -timeout 40m -run TestMutants ./internal/tests/mutants
test-seeds: ## the randomized tests with a fresh seed, or with SEED
	TEST='$(TEST)' .ci/seeds $(SEED)

##@ Longer tests
# This is a step of a release. It ignores KUBECONFIG, which a shell may have set to production.
# The CPU requests of four test clusters do not fit on a machine with two cores.
test-kubernetes: ## the chart and the manual's procedures, on the cluster in TEST_KUBECONFIG
	$(if $(TEST_KUBECONFIG),,$(error name the kubeconfig of a test cluster in TEST_KUBECONFIG; see docs/internals/releasing.md))
	$(MAKE) build
	cd deploy/tests && $(TEST),kubernetes -v -timeout 2h -parallel 2 -run '^TestLive(Drill|ManifestsWithTLS)?$$' \
		-live.kubeconfig '$(abspath $(TEST_KUBECONFIG))' -live.load '$(LOAD_IMAGE)'

test-long: ## the fault tests at a larger scale, and all of test-processes with the race detector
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
	cd .ci/apicheck && $(GO) test ./... && $(GO) run . $(if $(UPDATE),-update) "$(CURDIR)"

# Only tests use these large libraries. They compile a third faster without inlining and debug information.
TEST_LIBRARIES := k8s.io sigs.k8s.io helm.sh github.com/grafana github.com/redis github.com/chromedp
lint build-tests test-deploy test-modules test-redis-libraries test-generated-clients test-bench test-scaling test-packaging test-seeds test-kubernetes: GOFLAGS += $(TEST_LIBRARIES:%='-gcflags=%/...=-l -dwarf=false')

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
