name: ci
description: >-
  Runs .ci/run with the caches, and keeps the logs of a failure. It needs a checkout with the whole
  history, because the tests build the previous release and install from a clone. The job's container
  is Debian with Go. It needs --privileged for network namespaces and mounts, and --init to reap the
  orphans of the processes that tests kill.

inputs:
  tasks:
    description: The arguments of .ci/run. If empty, it runs the gate.
    default: ""

runs:
  using: composite
  steps:
    - name: Prepare the container
      shell: bash
      run: |
        git config --global --add safe.directory "$PWD"
        apt-get update -q
        apt-get install -yq --no-install-recommends python3 zstd # the caches compress with zstd
        # Docker's 64 MiB are too few for Chromium, Postgres and the tests' temporary files.
        mount -o remount,exec,size=75% /dev/shm
        python3 .github/actions/ci/set_mtimes.py
        # Go renews the time of a cache entry that it uses, unless that time is within the last hour.
        touch -d '61 minutes ago' "$RUNNER_TEMP/unused-before"

    - uses: mamba-org/setup-micromamba@v3

    # The installers keep any version that they find, so only an exact match may be restored.
    - name: Restore the modules and tools
      id: tools
      uses: actions/cache/restore@v6
      with:
        key: tools-${{ runner.arch }}-${{ hashFiles('**/go.sum', '**/package-lock.json', '.ci/run', 'tools/*.sh', '**/install-tools.sh') }}
        path: |
          /go/pkg/mod
          ~/.npm
          bin/deploy
          bin/python
          bin/seaweedfs

    # Go and the linter validate each entry, so the latest cache suits any commit.
    - name: Restore the results of builds, tests and lint
      id: results
      uses: actions/cache/restore@v6
      with:
        key: results-${{ runner.arch }}-${{ github.sha }}
        restore-keys: results-${{ runner.arch }}-
        path: |
          ~/.cache/go-build
          ~/.cache/golangci-lint

    - name: Run .ci/run ${{ inputs.tasks }}
      shell: bash
      env:
        TASKS: ${{ inputs.tasks }}
      run: |
        read -ra tasks <<<"$TASKS"
        if ((${#tasks[@]})); then go clean -testcache; fi # only the gate trusts an earlier pass
        bash .ci/run "${tasks[@]}"

    - if: failure()
      uses: actions/upload-artifact@v7
      with:
        name: logs-${{ github.job }}-${{ strategy.job-index }}-${{ github.run_attempt }}
        path: bin/ci/*.log
        if-no-files-found: ignore

    # Every run can read the default branch's caches. Others would only use up the repository's quota.
    # Go keeps an unused entry for five days, which would let the cache grow with each commit.
    - name: Delete the unused results
      id: prune
      if: inputs.tasks == '' && github.ref_name == github.event.repository.default_branch
      shell: bash
      run: find ~/.cache/go-build -mindepth 2 -maxdepth 2 ! -newer "$RUNNER_TEMP/unused-before" -exec rm -r {} +

    - name: Save the modules and tools
      if: steps.prune.outcome == 'success' && steps.tools.outputs.cache-hit != 'true'
      uses: actions/cache/save@v6
      with:
        key: ${{ steps.tools.outputs.cache-primary-key }}
        path: | # must equal the restored paths
          /go/pkg/mod
          ~/.npm
          bin/deploy
          bin/python
          bin/seaweedfs

    - name: Save the results
      if: steps.prune.outcome == 'success' && steps.results.outputs.cache-hit != 'true'
      uses: actions/cache/save@v6
      with:
        key: ${{ steps.results.outputs.cache-primary-key }}
        path: | # must equal the restored paths
          ~/.cache/go-build
          ~/.cache/golangci-lint
