name: Run targets on Debian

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
          fetch-depth: 0 # the compatibility tests build each release from the history
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
          check-latest: true
          package-manager-cache: false
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - name: Collect the other tools
        run: |
          mkdir -p "$RUNNER_TEMP/tools"
          docker cp "$(docker create maven:3.10):/usr/share/maven/." "$RUNNER_TEMP/tools"
          docker cp "$(docker create oven/bun:1.3):/usr/local/bin/bun" "$RUNNER_TEMP/tools/bin"
          docker cp "$(docker create denoland/deno:bin-2.8.0 deno):/deno" "$RUNNER_TEMP/tools/bin"
      # .ci/run needs Debian 12, loop devices, network namespaces and a Docker daemon of its own.
      # A job container would share the runner's daemon, which sees neither its files nor its ports.
      # The runtimes from above come first in PATH, because Debian's packages bring older ones.
      - name: Run .ci/run on Debian
        env:
          TARGETS: ${{ inputs.targets }}
        run: |
          docker run --rm --init --privileged --cgroupns host --env TARGETS --env GITHUB_ACTIONS \
            --volume /dev:/dev --volume /tmp --volume /var/lib/docker \
            --volume "$(go env GOROOT):/usr/local/go:ro" \
            --volume "$(dirname "$(command -v node)")/..:/opt/node:ro" \
            --volume "$JAVA_HOME:/opt/jdk:ro" --env JAVA_HOME=/opt/jdk \
            --volume "$RUNNER_TEMP/tools:/opt/tools:ro" \
            --volume "$PWD:/src" --workdir /src \
            python:3.15-bookworm sh -exc '
              git config --system safe.directory /src
              export PATH=/usr/local/go/bin:/opt/node/bin:/opt/jdk/bin:/opt/tools/bin:$PATH GOTOOLCHAIN=local
              .ci/run $TARGETS'
