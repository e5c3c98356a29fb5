name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  change:
    name: ${{ matrix.targets }}
    strategy:
      fail-fast: false
      matrix:
        targets:
          - lint api site
          - vulncheck
          - test test-virtual
          - test-processes
          - test-conformance test-client-conformance
          - test-python test-typescript test-java
          - test-deploy test-modules
    uses: ./.github/workflows/debian.yml
    with:
      targets: ${{ matrix.targets }}

  nightly:
    name: ${{ matrix.targets }}
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' || github.ref_type == 'tag'
    strategy:
      fail-fast: false
      matrix:
        targets:
          - test-race-clusters
          - test-processes-race test-drill-rules
          - test-runbooks
          - test-slips test-releases test-drill test-conformance-suite
          - test-bench test-scaling test-packaging
          - test-mutants
          - test-seeds
          - test-jobs
          - test-programs
          - test-generated-clients
          - test-recipes
          - test-redis-libraries test-bun-deno
    uses: ./.github/workflows/debian.yml
    with:
      targets: ${{ matrix.targets }}
