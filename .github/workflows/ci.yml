# The checks for each change, and the packages for a tag. The scripts install what they need.
name: CI

on:
  push:
    branches: [main]
    tags: ["*"]
  pull_request:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade tests build the last release
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      # Many tests need root, for mounts, namespaces and other users. The scripts fetch GCC 16 with the runner's conda.
      - run: sudo env "PATH=$PATH:$CONDA/condabin" .ci/run

  packages:
    if: startsWith(github.ref, 'refs/tags/')
    needs: check
    runs-on: ubuntu-24.04
    container: debian:12 # the packages need a glibc as new as that of the system which builds them
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: ./tools/package all
      - run: ./tools/package static all
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: dist/
