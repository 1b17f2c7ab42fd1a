name: Prepare Debian
description: Installs the languages and micromamba, which scripts/setup expects. That script installs the servers.
inputs:
  cache:
    description: Whether to restore Go's caches. A release builds without them.
    default: "true"
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version: "1.27"
        check-latest: true
        cache: ${{ inputs.cache }}
    - uses: ./.github/actions/languages
    - shell: bash
      run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
