name: Run targets on the newest runtimes

on:
  workflow_call:
    inputs:
      targets:
        description: Targets of the Makefile, separated by spaces
        type: string
        required: true

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # some tests run an earlier release as a control
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
      # The versions are those of .ci/runtimes.
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
          package-manager-cache: false
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - uses: oven-sh/setup-bun@v2
        if: contains(inputs.targets, 'test-bun-deno')
        with:
          bun-version: 1.3.x
      - uses: denoland/setup-deno@v2
        if: contains(inputs.targets, 'test-bun-deno')
        with:
          deno-version: 2.8.x
      - run: sudo apt-get update -qq && sudo apt-get install -qqy redis-server
      # Some tests need root, for mount namespaces.
      - name: Run make
        shell: bash # with pipefail
        env:
          TARGETS: ${{ inputs.targets }}
        run: |
          sudo git config --system safe.directory "$PWD"
          sudo env PATH="$PATH" JAVA_HOME="$JAVA_HOME" CI=true sh -c "make --keep-going $TARGETS" 2>&1 | tee "$RUNNER_TEMP/tests.log"
          .ci/no-skips "$RUNNER_TEMP/tests.log"
