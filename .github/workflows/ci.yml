name: CI
on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 3 * * *'
permissions:
  contents: read
jobs:
  run:
    strategy:
      fail-fast: false
      matrix:
        job: ${{ fromJSON(github.event_name == 'schedule' && '["nightly", "bundle"]' || '["docs", "test", "scenarios 1/2", "scenarios 2/2"]') }}
    runs-on: ubuntu-latest
    timeout-minutes: ${{ matrix.job == 'nightly' && 300 || 90 }}
    container:
      image: debian:12
      # The specs create network namespaces, mounts and systemd containers.
      options: --privileged --init
      # The container's own files are on overlayfs, which cannot hold the changes to an image that an app runs.
      volumes:
        - /tmp
        - /var/tmp
        - /var/lib/mycelium-mesh
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git libatomic1
      - uses: actions/checkout@v5
        with:
          # The compatibility specs run earlier commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version-file: .node-version
      - run: git config --global --add safe.directory '*'
      - run: bash .ci/run ${{ matrix.job }}
