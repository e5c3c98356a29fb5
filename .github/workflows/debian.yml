name: Run targets on Debian

on:
  workflow_call:
    inputs:
      targets:
        description: Targets of the Makefile, separated by spaces
        type: string
        required: true
      go-version:
        description: The version of Go, by default the oldest that is supported
        type: string
        default: "1.26"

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
          go-version: ${{ inputs.go-version }}
          check-latest: true
          cache: false
      - uses: actions/setup-node@v6
        with:
          node-version: "20" # the oldest that is supported, as are Debian's Python and JDK
          check-latest: true
          package-manager-cache: false
      # .ci/run needs Debian 12, loop devices, network namespaces and a Docker daemon of its own.
      # A job container would share the runner's daemon, which sees neither its files nor its ports.
      # The Go and Node.js from above come first in PATH, because Debian's packages bring an older Node.js.
      - name: Run .ci/run on Debian
        env:
          TARGETS: ${{ inputs.targets }}
        run: |
          docker run --rm --init --privileged --cgroupns host --env TARGETS --env GITHUB_ACTIONS \
            --volume /dev:/dev --volume /tmp --volume /var/lib/docker \
            --volume "$(go env GOROOT):/usr/local/go:ro" --env WANT_GO="$(go env GOVERSION)" \
            --volume "$(dirname "$(command -v node)")/..:/opt/node:ro" --env WANT_NODE="$(node --version)" \
            --volume "$PWD:/src" --workdir /src \
            buildpack-deps:bookworm sh -exc '
              git config --system safe.directory /src
              export PATH=/usr/local/go/bin:/opt/node/bin:$PATH GOTOOLCHAIN=local
              test "$(go env GOVERSION)" = "$WANT_GO"
              test "$(node --version)" = "$WANT_NODE"
              .ci/run $TARGETS'
