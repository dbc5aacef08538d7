# The everyday tasks. `./task` lists them, and `./task NAME -- ARGS` passes arguments on. The included tasks have a
# `summary` instead of a `desc`, which keeps them out of that list.
version: "3"

silent: true

includes:
  benchmarks: { taskfile: tools/tasks/benchmarks.yml, flatten: true }
  clients: { taskfile: tools/tasks/clients.yml, flatten: true }
  tests: { taskfile: tools/tasks/tests.yml, flatten: true }

env:
  CGO_ENABLED: "0"
  # Without atexit_sleep_ms, every child process sleeps a second before it exits.
  GORACE: atexit_sleep_ms=10 suppressions="{{.ROOT_DIR}}/tools/race-suppressions.txt"

vars:
  # `test` runs the packages of these modules, and `test-scenarios` the rest.
  QUICK: "^margay.dev/(wire|router|internal|storage|client|broker|controlplane|kafka|schemas|node|otelmargay)(/|$)"
  # The benchmarks' own tests run weekly. The report's tests stay, because they check the README's figures.
  BENCH: "^margay.dev/bench/"
  # Nearly all tests of these packages start processes or run on the real clock, so `test-system` runs them.
  SYSTEM: "^margay.dev/(cluster(/(local|process|tests/(e2e|restapi|upgrade)))?|cmd/(margay|internal/deploytest)|examples/.*)$"
  # The tests of cluster/tests/bubble that need the most CPU. Only `test-system` runs them.
  SLOW: "^Test(UnusedCursorsExpire|IdleProducersResume|RetentionByAgeOverDays|LastWills|StoreBill\
    |OutageOfTheWholeStoreMovesNoLeader|BrokerWithSlowLinksHandsOver|LeaderWhoseDiskKeepsStallingIsReplaced\
    |RepairedLogIsReplicated|EveryCopyDamagedInADifferentSegment|SlowTransferBetweenBrokersDoesNotTimeOut\
    |TokenGraceCoversOnlyTokensThatExpireInTheOutage)$"
  # At full length these compute for hours, and the race detector would multiply that.
  SIMULATIONS: "^margay.dev/(broker/shard|cluster/tests/(bubble|explore|sim)|kafka/internal/explore|storage/storagetest)(/|$)"
  OVER_TLS: ./cluster/tests/node ./cluster/margaytest
  # Go reuses the results of TEST. docs/contributing/testing.md says why that is sound.
  TEST: "{{.ROOT_DIR}}/tools/test.sh"
  FRESH: "{{.TEST}} -count=1"
  # The binary of the process tests. Without it, each package links its own.
  BINARY: '{{env "MARGAY_TEST_BINARY" | default (print .ROOT_DIR "/bin/margay")}}'
  MODULES:
    sh: go list -m -f '{{"{{.Dir}}"}}/...'
  # An interpreter with the packages that sdk/python/install-tools.sh lists.
  PYTHON: '{{env "MARGAY_TEST_PYTHON" | default (print .ROOT_DIR "/bin/python/bin/python")}}'
  VERSION:
    sh: echo "$(cat cmd/margay/VERSION)+$(git describe --always --dirty --exclude '*' 2>/dev/null || echo unknown)"
  COMMIT:
    sh: git rev-parse HEAD 2>/dev/null || true

tasks:
  default:
    cmds:
      - '"{{.TASK_EXE}}" --list'
      - echo '`./task --list-all` also names the benchmarks and the special tests, and `./task --summary NAME` explains one.'

  build:
    desc: build the static binary bin/margay
    env: { CGO_ENABLED: "0", GOGC: "400" }
    cmds:
      - go build -trimpath -ldflags '-X main.version={{.VERSION}} -X main.commit={{.COMMIT}}' -o bin/margay ./cmd/margay

  compile:
    summary: compile every package and its tests, so that the linter and the tests do not both do it
    cmds:
      - go list -toolexec 'env GOGC=off GOMEMLIMIT=1GiB' -export -test work >/dev/null

  release:
    desc: build archives, Debian packages, checksums, a module proxy, a wheel and an npm package in dist (`-- -targets host` for this platform only)
    cmds:
      - GOWORK=off go -C tools/release build -trimpath -o ../../bin/tools/release .
      - bin/tools/release {{.CLI_ARGS}}

  test:
    desc: run the tests of the client, the servers and their libraries, with Postgres and an S3 server; needs Go, and micromamba for S3 (`test-scenarios` covers cmd and gateway)
    vars:
      # Many of these tests wait, so more packages run at once than there are cores.
      JOBS: { sh: "echo $(($(getconf _NPROCESSORS_ONLN) + 2))" }
    cmds:
      - tools/postgres.sh install
      - tools/seaweedfs.sh install
      - tools/seaweedfs.sh run tools/postgres.sh run {{.TEST}} -p {{.JOBS}} $(go list work | grep -E '{{.QUICK}}') {{.CLI_ARGS}}

  test-scenarios:
    desc: run the scenarios and simulations, and the tests of the gateway, the commands and the tools, without starting margay; needs only Go
    env: { MARGAY_TEST_SKIP_PROCESSES: "1", GOGC: "400" } # small heaps would be collected constantly
    vars:
      # `go test` starts packages in the given order, so the longest comes first.
      PACKAGES: "./cluster/tests/bubble $(go list work | grep -vE '{{.QUICK}}|{{.BENCH}}|{{.SYSTEM}}|/tests/kafka$|/kafkaimport$') ./bench/internal/report"
    cmds:
      - tools/postgres.sh install
      - tools/postgres.sh run {{.TEST}} -skip '{{.SLOW}}' {{.PACKAGES}} {{.CLI_ARGS}}
      - "{{.TEST}} -tags synctests ./cluster/tests/kafka ./transfer/kafkaimport {{.CLI_ARGS}}"
      - cd tools && GOWORK=off {{.FRESH}} ./... {{.CLI_ARGS}}

  test-system:
    desc: run the tests that start processes, except those of `compat`, and the slowest scenarios; needs only Go
    deps: [build]
    vars:
      # Besides SYSTEM, every package whose tests can start margay, so that none is forgotten.
      # `compat` runs those of upgrades.
      PACKAGES: >-
        $(go list work | grep -E '{{.SYSTEM}}' | grep -vE '/cmd/margay$|/tests/upgrade$')
        $(go list -test -f '{{"{{range .Deps}}{{if eq . \"margay.dev/cluster/process\"}}{{$.ImportPath}}{{end}}{{end}}"}}' work |
        sed -n 's/\.test$//p' | grep -vE '{{.BENCH}}|/cmd/margay$|/tests/(kafka|upgrade)$')
    cmds:
      - tools/postgres.sh install
      - MARGAY_TEST_BINARY='{{.BINARY}}' tools/postgres.sh run {{.FRESH}} -tags synctests ./cluster/tests/kafka {{.CLI_ARGS}}
      - MARGAY_TEST_BINARY='{{.BINARY}}' tools/postgres.sh run {{.FRESH}} ./cluster/tests/e2e {{.PACKAGES}} {{.CLI_ARGS}}
      # These tests start their own binary as margay, and take MARGAY_TEST_BINARY for an earlier release.
      - tools/postgres.sh run {{.FRESH}} ./cmd/margay {{.CLI_ARGS}}
      - "{{.TEST}} -run '{{.SLOW}}' ./cluster/tests/bubble {{.CLI_ARGS}}"

  compat:
    desc: test the previous release's programs with this tree, an upgrade and the way back, and the data of every release
    deps: [build]
    env: { MARGAY_TEST_BINARY: "{{.BINARY}}" }
    cmds:
      - GOWORK=off go -C tools build -o ../bin/tools/compat ./compat
      - tools/postgres.sh install
      - tools/postgres.sh run bin/tools/compat {{.CLI_ARGS}}

  check:
    desc: run the lint, modules, docs and readme tasks
    cmds:
      - task: lint
      - task: modules
      - task: docs
      - task: readme

  lint:
    desc: run the pinned golangci-lint on the workspace and tools
    env: { GOGC: "400", GOMEMLIMIT: 4GiB } # fewer collections in the compiler and the linter
    vars:
      LINT: { sh: tools/path.sh lint golangci-lint }
    cmds:
      - '{{.LINT}} run --allow-parallel-runners {{.CLI_ARGS}} {{.MODULES | catLines}}'
      - cd tools && GOWORK=off {{.LINT}} run --allow-parallel-runners --config ../.golangci.yml {{.CLI_ARGS}} ./...
      - cd tools/release && GOWORK=off {{.LINT}} run --allow-parallel-runners --config ../../.golangci.yml {{.CLI_ARGS}} ./...

  fmt:
    desc: format the Go code as `lint` requires
    vars:
      LINT: { sh: tools/path.sh lint golangci-lint }
    cmds:
      - '{{.LINT}} fmt'

  modules:
    summary: check that each module resolves its imports alone, go.mod files are tidy, and each dependency has one version
    cmds:
      - test ! -e go.mod # a root module would shadow the workspace
      - for: { var: MODULES }
        cmd: GOWORK=off go -C {{trimSuffix "/..." .ITEM}} list -deps -test ./... >/dev/null
      - for: { var: MODULES }
        cmd: GOWORK=off go -C {{trimSuffix "/..." .ITEM}} mod tidy -diff
      - go work sync
      - git diff --exit-code -- '*/go.mod' '*/go.sum'

  tidy:
    desc: tidy the go.mod files that `modules` checks
    cmds:
      - go work sync
      - for: { var: MODULES }
        cmd: GOWORK=off go -C {{trimSuffix "/..." .ITEM}} mod tidy

  docs:
    desc: check links, the tests of the guarantees, import rules, comments and the Python format decoder
    cmds:
      - GOWORK=off go -C tools build -o ../bin/tools/check ./check
      - bin/tools/check {{.CLI_ARGS}}
      - test ! -e docs/formats/decode.py || python3 docs/formats/decode.py

  readme:
    desc: run the commands in the README and docs, each page in an empty home directory, and compare their output
    deps: [build]
    cmds:
      - GOWORK=off go -C tools build -o ../bin/tools/transcript ./transcript
      - bin/tools/transcript {{.CLI_ARGS | default "README.md docs/guide docs/reference docs/contributing examples/http"}}
