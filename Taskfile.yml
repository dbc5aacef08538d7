# Everything a contributor or a CI machine runs. `./task --list` shows it; `./task NAME -- ARGS` passes arguments on.
version: "3"

silent: true

env:
  CGO_ENABLED: "0"
  GORACE: atexit_sleep_ms=10 # otherwise every child process sleeps a second before it exits

vars:
  SYSTEM: "^margay.dev/(bench|examples|cmd/(margay|internal/(gateway|deploytest))|cluster/(bubble|chaos|e2e|explore|history|load|mutations|process|queues|restapi|sim|soak|streams|upgrade))"
  # GOGC speeds up the compiler, but must not reach the tests.
  # Go would reuse the result of a test even if the binary that it starts has changed. Lint runs vet.
  TEST: env GOGC=400 go test -exec 'env -u GOGC' -ldflags=-w -count=1 -vet=off -short -timeout 15m
  MODULES:
    sh: go list -m -f '{{"{{.Dir}}"}}/...'
  VERSION:
    sh: echo "$(cat cmd/margay/VERSION)+$(git describe --always --dirty --exclude '*' 2>/dev/null || echo unknown)"
  COMMIT:
    sh: git rev-parse HEAD 2>/dev/null || true

tasks:
  default:
    cmds:
      - task --list
    internal: true

  build:
    desc: the one binary, static, at bin/margay
    env: { CGO_ENABLED: "0" }
    cmds:
      - go build -trimpath -ldflags '-X main.version={{.VERSION}} -X main.commit={{.COMMIT}}' -o bin/margay ./cmd/margay

  release:
    desc: archives, Debian packages, checksums and a module proxy in dist (`-- -targets host` for this platform only)
    cmds:
      - GOWORK=off go -C tools/release build -trimpath -o ../../bin/tools/release .
      - bin/tools/release {{.CLI_ARGS}}

  test-release:
    desc: install a release of this platform in each documented way, and type-check the others; needs git and dpkg-deb
    dir: tools/release
    cmds:
      - GOWORK=off {{.TEST}} -exec=env -parallel 3 . {{.CLI_ARGS}}

  test:
    desc: the tests of each module, of one node and of a three-broker cluster; needs only Go
    cmds:
      - tools/postgres.sh install
      - tools/postgres.sh run {{.TEST}} $(go list work | grep -vE '{{.SYSTEM}}') {{.CLI_ARGS}}

  test-system:
    desc: the slower suites - scenarios, killed processes, simulations, examples and tools; needs only Go
    cmds:
      - tools/postgres.sh install
      - GOWORK=off go -C tools test -count=1 -short ./...
      - tools/postgres.sh run {{.TEST}} $(go list work | grep -E '{{.SYSTEM}}') {{.CLI_ARGS}}

  test-race:
    desc: the concurrent packages under the race detector; needs gcc (`long` covers all packages)
    vars:
      PACKAGES: >-
        ./wire/session ./router/... ./storage ./storage/keyindex ./client/... ./controlplane/... ./examples/tracing ./cmd/internal/gateway
        ./broker ./broker/internal/... ./broker/cache ./broker/host ./broker/ingress ./broker/queue ./broker/stream
        ./cluster/internal/agent ./cluster/node ./cluster/caches ./cluster/tenants
    cmds:
      - CGO_ENABLED=1 tools/postgres.sh run {{.TEST}} -race {{.PACKAGES}} {{.CLI_ARGS}}
      # The concurrent tests of a package that is otherwise sequential.
      - CGO_ENABLED=1 {{.TEST}} -race -run '^Test(DiskOn|Memory|FlushFailsUnderLoad)' ./storage/storagetest {{.CLI_ARGS}}

  compat:
    desc: compare every importable package with the last release, and test against its binary (`-- -api` for the API only)
    cmds:
      - GOWORK=off go -C tools build -o ../bin/tools/compat ./compat
      - bin/tools/compat {{.CLI_ARGS}}

  test-tls:
    desc: the tests that have a broker and a client, over TLS on TCP instead of QUIC
    env: { MARGAY_TEST_TRANSPORT: tls, CGO_ENABLED: '{{.CGO | default "0"}}' }
    cmds:
      - tools/postgres.sh run {{.TEST}} ./client ./cluster/margaytest ./cluster/node ./cluster/streams ./cluster/caches ./cluster/queues ./cluster/tenants {{.CLI_ARGS}}

  web:
    desc: format the console's source and rebuild its embedded assets; needs Node.js
    dir: web
    cmds:
      - npm ci
      - npm run format
      - npm run build

  test-web:
    desc: lint the console, check that its assets are current, and test it in a browser; needs Node.js and Chromium
    dir: web
    deps: [build]
    cmds:
      - npm ci
      - npm run lint
      - npm run build -- --outDir ../bin/console
      - diff -rq ../bin/console ../cmd/internal/console/dist || { echo 'the embedded assets are out of date; run ./task web'; exit 1; }
      - npm test

  test-deploy:
    desc: the Helm chart, Compose project, dashboard and alerts; needs root and deploy/install-tools.sh
    deps: [build]
    env: { MARGAY_TEST_DEPLOY: "{{.ROOT_DIR}}/bin/margay" }
    cmds:
      - PATH="$PWD/bin/deploy/bin:$PATH" tools/postgres.sh run {{.TEST}} -count=1 ./cmd/internal/deploytest {{.CLI_ARGS}}

  test-replicated:
    desc: the stream, cache and queue scenarios on three brokers instead of one node
    env: { MARGAY_TEST_BROKERS: "3" }
    cmds:
      - go test -trimpath -short -timeout 20m ./cluster/streams ./cluster/caches ./cluster/queues ./cluster/tenants {{.CLI_ARGS}}

  long:
    desc: every test, the long ones too (those skip themselves under -short)
    cmds:
      - CGO_ENABLED=1 tools/postgres.sh run go test -race -timeout 120m work {{.CLI_ARGS}}
      - task: test-tls
        vars: { CLI_ARGS: ./cluster/e2e -race, CGO: "1" }
      - task: test-replicated
      - task: test-release
        vars: { CLI_ARGS: -short=false -timeout 60m }
      - task: fuzz
      - task: peers

  peers:
    desc: what Margay is compared with builds, is tidy, and passes its smoke tests (downloads some hundred modules)
    env: { GOWORK: "off" }
    vars:
      LINT: { sh: tools/path.sh lint golangci-lint }
      PEERS: peer nats etcd redis rabbitmq
    cmds:
      - for: { var: PEERS }
        cmd: go -C bench/peers/{{.ITEM}} mod tidy -diff # ./task peers:tidy
      - for: { var: PEERS }
        cmd: cd bench/peers/{{.ITEM}} && {{.LINT}} run --allow-parallel-runners --config ../../../.golangci.yml ./...
      - for: { var: PEERS }
        cmd: go -C bench/peers/{{.ITEM}} test -count=1 ./... {{.CLI_ARGS}}

  peers:tidy:
    desc: bring the go.mod files of the peers to what `peers` asks for
    env: { GOWORK: "off" }
    cmds:
      - for: [peer, nats, etcd, redis, rabbitmq]
        cmd: go -C bench/peers/{{.ITEM}} mod tidy

  bench:
    desc: Go benchmarks of every package
    cmds:
      - go test -run '^$' -bench . -benchmem work {{.CLI_ARGS}}

  profile:*:
    desc: CPU, allocation, block and mutex profiles of a node under a load, in bin/profile (`./task profile:pub -- --clients 64`; also latency, sub, fanout)
    vars:
      LOAD: '{{index .MATCH 0}}'
    deps: [build]
    cmds:
      - bin/margay bench {{.LOAD}} --profile bin/profile/{{.LOAD}} {{.CLI_ARGS}}
      - for: [cpu, allocs, block, mutex]
        cmd: go tool pprof -top -nodecount 15{{if eq .ITEM "allocs"}} -sample_index=alloc_space{{end}} bin/margay bin/profile/{{.LOAD}}/{{.ITEM}}.pprof

  versus:
    desc: Margay beside its peers and the machine's limits, into docs/benchmarks (`./task versus -- -quick` to try it out)
    cmds:
      - go run ./bench/versus {{.CLI_ARGS}}

  grid:
    desc: rates over key counts, filters and subscribers, and where they fall off (`./task grid -- -quick` to try it out)
    cmds:
      - go run ./bench/grid {{.CLI_ARGS}}

  soak:
    desc: check one node for leaks under load, then a cluster under faults (`./task soak -- --minutes 10`)
    deps: [build]
    cmds:
      - go run ./cluster/soak --chaos {{.CLI_ARGS}}

  check:
    desc: all that is not a test - lint, modules, documents and their commands
    cmds:
      - task: lint
      - task: modules
      - task: docs
      - task: readme

  lint:
    desc: golangci-lint at the pinned version, over the workspace and tools
    vars:
      LINT: { sh: tools/path.sh lint golangci-lint }
    cmds:
      - '{{.LINT}} run --allow-parallel-runners {{.CLI_ARGS}} {{.MODULES | catLines}}'
      - cd tools && GOWORK=off {{.LINT}} run --allow-parallel-runners --config ../.golangci.yml {{.CLI_ARGS}} ./...
      - cd tools/release && GOWORK=off {{.LINT}} run --allow-parallel-runners --config ../../.golangci.yml {{.CLI_ARGS}} ./...

  fmt:
    desc: format what lint would ask for
    vars:
      LINT: { sh: tools/path.sh lint golangci-lint }
    cmds:
      - '{{.LINT}} fmt'

  modules:
    desc: each module resolves its imports alone, go.mod files are tidy, and each dependency has one version
    cmds:
      - test ! -e go.mod # a root module would shadow the workspace
      - for: { var: MODULES }
        cmd: GOWORK=off go -C {{trimSuffix "/..." .ITEM}} list -deps -test ./... >/dev/null
      - for: { var: MODULES }
        cmd: GOWORK=off go -C {{trimSuffix "/..." .ITEM}} mod tidy -diff
      - go work sync
      - git diff --exit-code -- '*/go.mod' '*/go.sum'

  tidy:
    desc: bring the go.mod files to what `modules` asks for
    cmds:
      - go work sync
      - for: { var: MODULES }
        cmd: GOWORK=off go -C {{trimSuffix "/..." .ITEM}} mod tidy

  fuzz:
    desc: each fuzz target for a short while (`./task fuzz -- -time 10m -match FuzzBatch` for longer)
    cmds:
      - GOWORK=off go -C tools build -o ../bin/tools/fuzz ./fuzz
      - bin/tools/fuzz {{.CLI_ARGS}}

  fuzz-long:
    desc: each fuzz target for ten minutes; what it finds on the way is kept in bin/fuzz for the next run (`-- -time 1h`)
    cmds:
      - GOWORK=off go -C tools build -o ../bin/tools/fuzz ./fuzz
      - bin/tools/fuzz -time 10m -corpus bin/fuzz {{.CLI_ARGS}}

  mutations:
    desc: break each rule of the design in a copy of the tree, and demand that the test named for it goes red (`-- -only WORD`, `-- -list`)
    cmds:
      - go run ./cluster/mutations {{.CLI_ARGS}}

  explore:
    desc: visit what a shard with a consumer group can come to under every pair of faults, for long (`./task explore -- -minutes 60`)
    cmds:
      - go test ./cluster/explore/queues -count=1 -timeout 0 -v -run 'TestPairsOfFaults$|TestWalks' -states 20000000 -minutes 30 {{.CLI_ARGS}}

  docs:
    desc: links, promises, import arrows, package comments, and the second decoder
    cmds:
      - GOWORK=off go -C tools build -o ../bin/tools/check ./check
      - bin/tools/check {{.CLI_ARGS}}
      - test ! -e docs/formats/decode.py || python3 docs/formats/decode.py

  readme:
    desc: the README's and the guide's commands, each page on a fresh machine's home, output compared
    deps: [build]
    cmds:
      - GOWORK=off go -C tools build -o ../bin/tools/transcript ./transcript
      - bin/tools/transcript {{.CLI_ARGS | default "README.md docs/guide"}}
