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
          - test test-system test-race
          - test-processes
          - test-conformance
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
          - test-hosts
          - test-rollouts
          - test-packaging
          - test-recipes
          - test-jobs
          - test-cases
          - test-seeds
          - test-races
          - test-mutants
          - stress-new
    uses: ./.github/workflows/debian.yml
    with:
      targets: ${{ matrix.targets }}
