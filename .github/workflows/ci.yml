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
          - lint api
          - vulncheck
          - test test-race
          - test-processes
          - test-processes-race test-conformance
          - test-python test-typescript test-java
          - test-deploy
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
          - test-releases test-slips test-drill test-conformance-suite
          - test-bench test-scaling
          - test-mutants
          - test-seeds
          - test-jobs
    uses: ./.github/workflows/debian.yml
    with:
      targets: ${{ matrix.targets }}

  newest-go-and-node:
    name: ${{ matrix.targets }} (newest Go and Node.js)
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' || github.ref_type == 'tag'
    strategy:
      fail-fast: false
      matrix:
        targets:
          - test test-race vulncheck
          - test-processes
          - test-conformance test-typescript
    uses: ./.github/workflows/debian.yml
    with:
      targets: ${{ matrix.targets }}
      go-version: stable
      node-version: latest

  java-adapters:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "17"
      - run: make test-java-adapters

  newest-python:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
      - uses: actions/setup-python@v6
        with:
          python-version: "3.x"
          check-latest: true
      - run: python -m pip install pytest build setuptools wheel django flask freezegun requests rx starlette
      # The omitted tests need Debian's builds of uWSGI, gevent, eventlet and tooz.
      - run: make test-python PYTHON=python
        env:
          PYTEST_ADDOPTS: >-
            --ignore tests/test_servers.py --ignore tests/test_tooz.py -k "not green_threads and not beside_a_hub"
