# Everything a contributor or a CI machine runs. `./task --list` shows it; `./task NAME -- ARGS` passes arguments on.
version: "3"

silent: true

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
      - task --list
    internal: true

  build:
    desc: build the static binary bin/margay
    env: { CGO_ENABLED: "0", GOGC: "400" }
    cmds:
      - go build -trimpath -ldflags '-X main.version={{.VERSION}} -X main.commit={{.COMMIT}}' -o bin/margay ./cmd/margay

  compile:
    desc: compile every package and its tests, so that the linter and the tests do not both do it
    cmds:
      - go list -toolexec 'env GOGC=off GOMEMLIMIT=1GiB' -export -test work >/dev/null

  release:
    desc: build archives, Debian packages, checksums, a module proxy, a wheel and an npm package in dist (`-- -targets host` for this platform only)
    cmds:
      - GOWORK=off go -C tools/release build -trimpath -o ../../bin/tools/release .
      - bin/tools/release {{.CLI_ARGS}}

  test-release:
    desc: install a release of this platform in each documented way, and type-check the others; needs git, dpkg-deb, Node.js and micromamba
    dir: tools/release
    env: { MARGAY_TEST_PYTHON: "{{.PYTHON}}" }
    cmds:
      - ../../sdk/python/install-tools.sh
      - GOWORK=off {{.FRESH}} -parallel 3 . {{.CLI_ARGS}}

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

  test-processes:
    desc: run a kill, a failover, a join, a promotion, the Kafka clients and the releases' data on real processes
    deps: [build]
    env: { MARGAY_TEST_BINARY: "{{.BINARY}}" }
    vars:
      LISTED: { sh: "awk '/^[a-z]/ { print $3 }' tools/check/gate.txt | paste -sd '|' -" }
    cmds:
      - tools/postgres.sh install
      - tools/postgres.sh run {{.FRESH}} -parallel 3 -run '^({{.LISTED}})$' ./cluster/tests/upgrade ./cluster/tests/e2e ./cluster/tests/kafka {{.CLI_ARGS}}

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

  test-bench:
    desc: test the benchmark programs
    cmds:
      - "{{.FRESH}} ./bench/... {{.CLI_ARGS}}"

  test-race:
    desc: test the transports, the broker, the client and the Kafka listener under the race detector; needs gcc (`long` covers all packages, and the servers that tests start)
    vars:
      # These packages and their tests start no goroutine, so the detector would only slow them down.
      SEQUENTIAL: "/(router/hash|broker/internal/(heartbeat|logread|timeindex|timekeeper|timetable)|client/internal/(contexts|fold|order|settle)|kafka/internal/(assignor|consumergroup|epoch|explore|topicconfig|txn))$"
      PACKAGES: >-
        ./broker ./broker/internal/... ./broker/cache ./broker/host ./broker/ingress ./broker/stream
        ./wire/session ./router/... ./client/... ./node/internal/filepool ./kafka/...
    cmds:
      - CGO_ENABLED=1 {{.TEST}} -race $(go list {{.PACKAGES}} | grep -vE '{{.SEQUENTIAL}}') {{.CLI_ARGS}}
      # The concurrent tests of a package that is otherwise sequential.
      - CGO_ENABLED=1 {{.TEST}} -race -run '^Test(DiskOn|Memory|FlushFailsUnderLoad)' ./storage/storagetest {{.CLI_ARGS}}

  compat:
    desc: test the previous release's programs with this tree, an upgrade and the way back, and the data of every release
    deps: [build]
    env: { MARGAY_TEST_BINARY: "{{.BINARY}}" }
    cmds:
      - GOWORK=off go -C tools build -o ../bin/tools/compat ./compat
      - tools/postgres.sh install
      - tools/postgres.sh run bin/tools/compat {{.CLI_ARGS}}

  compat-upgrade:
    desc: upgrade a cluster of the previous release under load
    cmds:
      - task: compat
        vars: { CLI_ARGS: "-run ^TestReleasedBinaryUpgradesUnderLoad$/^brokers_first$" }

  test-tls:
    desc: run the node's tests over TLS on TCP instead of QUIC (`long` adds the client, caches, streams, queues, tenants and killed processes)
    deps: [build]
    env: { MARGAY_TEST_TRANSPORT: tls, MARGAY_TEST_BINARY: "{{.BINARY}}" }
    cmds:
      - tools/postgres.sh run {{.FRESH}} {{.OVER_TLS}} {{.CLI_ARGS}}

  web:
    desc: format the console's source and rebuild its embedded assets; needs Node.js
    dir: gateway/web
    cmds:
      - npm ci
      - npm run format
      - npm run build

  lint-web:
    desc: lint and type-check the console, and check that its assets are current; needs Node.js
    dir: gateway/web
    run: once
    cmds:
      - npm ci
      - npm run lint
      - npm run build -- --outDir ../../bin/console
      - diff -rq ../../bin/console ../internal/console/dist || { echo 'the embedded assets are out of date; run ./task web'; exit 1; }

  test-web:
    desc: run `lint-web`, and test the console in a browser; needs Node.js, Chromium and kcat
    dir: gateway/web
    deps: [build, lint-web]
    cmds:
      - npm test

  sdk:
    desc: format the Python and TypeScript clients, and rebuild the latter's checked-in output
    deps: [sdk-tools]
    cmds:
      - cd sdk/python && {{.PYTHON}} -m ruff check --fix && {{.PYTHON}} -m ruff format
      - cd sdk/typescript && npm run format && rm -rf dist && npm run build

  sdk-tools:
    internal: true
    run: once
    cmds:
      - sdk/python/install-tools.sh
      - npm ci --prefix sdk/typescript

  lint-sdk:
    desc: lint and type-check the Python and TypeScript clients, and check the latter's output; needs Node.js and micromamba
    deps: [sdk-tools]
    cmds:
      - cd sdk/python && {{.PYTHON}} -m ruff check && {{.PYTHON}} -m ruff format --check && {{.PYTHON}} -m mypy
      - cd sdk/typescript && npm run lint
      - rm -rf bin/sdk && cd sdk/typescript && npm run build -- --outDir ../../bin/sdk
      - diff -rq bin/sdk sdk/typescript/dist || { echo 'sdk/typescript/dist is out of date; run ./task sdk'; exit 1; }

  test-sdk-basics:
    desc: run one file of each of those clients' tests
    deps: [build, sdk-tools]
    cmds:
      - cd sdk/python && {{.PYTHON}} -m pytest -q tests/test_writes.py
      - cd sdk/typescript && node --import tsx --test --test-reporter=spec test/client.test.ts

  test-sdk:
    desc: run `lint-sdk` and `test-poison`, and test the Python and TypeScript clients; needs Chromium too
    deps: [build, lint-sdk]
    cmds:
      - task: test-sdk-languages
      - task: test-poison

  test-sweep:
    desc: check that each fault of `margay cluster sweep` exposes its bug, and that correct applications pass; needs micromamba
    deps: [build, sdk-tools]
    env: { MARGAY_TEST_SWEEP: "1", MARGAY_TEST_PYTHON: "{{.PYTHON}}", MARGAY_TEST_BINARY: "{{.BINARY}}" }
    cmds:
      - tools/postgres.sh install
      - "tools/postgres.sh run {{.FRESH}} -parallel 4 ./examples/billing ./examples/election ./examples/signup ./cluster/sweep {{.CLI_ARGS}}" # they mostly wait

  test-poison:
    desc: run a job that always fails through every kind of worker; needs Node.js and micromamba
    deps: [build, sdk-tools]
    env: { MARGAY_TEST_PYTHON: "{{.PYTHON}}", MARGAY_TEST_BINARY: "{{.BINARY}}" }
    cmds:
      - "{{.FRESH}} -tags synctests -parallel 6 -run '^TestPoisonJobThroughEveryWorker$' ./cluster/tests/kafka" # they mostly wait

  test-sdk-languages:
    internal: true
    deps: [test-python, test-typescript, test-python-joined, test-typescript-joined] # they mostly wait, so they run together

  test-python:
    internal: true
    dir: sdk/python
    cmds:
      - "{{.PYTHON}} -m pytest -q"

  test-typescript:
    internal: true
    dir: sdk/typescript
    cmds:
      - npm test

  test-python-joined:
    internal: true
    dir: sdk/python
    cmds:
      - MARGAY_TEST_JOINED=1 {{.PYTHON}} -m pytest -q -p no:cacheprovider

  test-typescript-joined:
    internal: true
    dir: sdk/typescript
    cmds:
      - npm run test-joined

  bench-sdk:
    desc: measure the Python and TypeScript clients' pushes, compared with BullMQ's and Go's, and then their workers (`-- MESSAGES`)
    deps: [build, sdk-tools]
    cmds:
      - sdk/bench-tools.sh
      - cd sdk/typescript && node --import tsx tools/bench-push.ts --python {{.PYTHON}}
      - "{{.PYTHON}} sdk/python/tools/bench.py {{.CLI_ARGS}}"
      - cd sdk/typescript && node --import tsx tools/bench.ts {{.CLI_ARGS}}

  bench-sdk-pushes:
    desc: run only the pushes of bench-sdk (`-- --rounds 1 --seconds 2 --jobs 200000`); needs Linux
    deps: [build, sdk-tools]
    cmds:
      - sdk/bench-tools.sh
      - cd sdk/typescript && node --import tsx tools/bench-push.ts --python {{.PYTHON}} {{.CLI_ARGS}}

  chaos-sdk:
    desc: run the Python and TypeScript clients under the faults of `margay cluster chaos` (`-- --minutes 10`)
    deps: [build, sdk-tools]
    dir: bin
    cmds:
      - ./margay cluster chaos {{.CLI_ARGS}} -- {{.ROOT_DIR}}/sdk/chaos.sh {{.PYTHON}}

  test-kafka-clients:
    desc: install and test the Python, JavaScript and Java clients of Kafka, an older sarama, and rsyslog; needs root, micromamba, npm and a JDK
    env: { MARGAY_TEST_KAFKA_CLIENTS: "{{.ROOT_DIR}}/bin/kafka-clients" }
    cmds:
      - cluster/tests/kafka/install-clients.sh "$MARGAY_TEST_KAFKA_CLIENTS"
      - "{{.FRESH}} -v ./cluster/tests/kafka -run 'Clients|Kafkajs|Rsyslog' {{.CLI_ARGS}}"

  test-serializers:
    desc: exchange records with Confluent's serializers for Python, Node.js and Go, on joined nodes; needs micromamba and gcc
    deps: [build]
    env: { MARGAY_TEST_SERIALIZERS: "{{.ROOT_DIR}}/bin/serializers", MARGAY_TEST_BINARY: "{{.BINARY}}" }
    cmds:
      - cluster/tests/kafka/install-serializers.sh "$MARGAY_TEST_SERIALIZERS"
      - "{{.FRESH}} -v ./cluster/tests/kafka -run 'ConfluentsSerializers|RegistryClientOfKafkaJS|SchemaGuide' {{.CLI_ARGS}}"

  test-deploy:
    desc: test the Helm chart, Compose project, dashboard and alerts; needs root and deploy/install-tools.sh
    deps: [build]
    env: { MARGAY_TEST_DEPLOY: "{{.ROOT_DIR}}/bin/margay" }
    cmds:
      - PATH="$PWD/bin/deploy/bin:$PATH" tools/postgres.sh run {{.FRESH}} ./cmd/internal/deploytest {{.CLI_ARGS}}

  test-containers:
    desc: build the image, and run it under Docker and a kubelet; needs root, and installs Debian and conda-forge packages
    deps: [build, sdk-tools]
    env: { MARGAY_TEST_CONTAINERS: "{{.ROOT_DIR}}/bin/margay" }
    cmds:
      - deploy/install-tools.sh
      - deploy/install-engines.sh
      - PATH="$PWD/bin/deploy/bin:$PWD/bin/kubernetes/bin:$PATH" tools/postgres.sh run {{.FRESH}} -timeout 60m -v ./cmd/internal/deploytest {{.CLI_ARGS}}

  test-replicated:
    desc: run the stream, cache and queue scenarios on three brokers instead of one node
    env: { MARGAY_TEST_BROKERS: "3" }
    cmds:
      - go test -count=1 -short -timeout 20m ./cluster/tests/streams ./cluster/tests/caches ./cluster/tests/queues ./cluster/tests/tenants {{.CLI_ARGS}}

  test-slow-link:
    desc: run the scenarios and both SDKs' tests at 80 ms, 10 Mbit/s and 0.5% loss (`-- -only kafka/`); needs Linux, root, iproute2 and what `test-sdk` needs
    deps: [build, sdk-tools]
    env: { MARGAY_TEST_BINARY: "{{.BINARY}}" }
    cmds:
      - tools/postgres.sh install
      - go test -c -o bin/slowlink/ ./cluster/tests/streams ./cluster/tests/caches ./cluster/tests/queues ./cluster/tests/kafka ./cluster/tests/e2e
      - go build -o bin/slowlink/ ./bench/slowlink
      - tools/postgres.sh run bin/slowlink/slowlink -python {{.PYTHON}} {{.CLI_ARGS}}

  long:
    desc: run every test, including the long ones that -short skips
    cmds:
      - task: long-simulations
      - task: long-race
      - task: long-variants

  long-simulations:
    desc: run the simulations and model checks at full length, with 20,000 seeds
    cmds:
      - go test -count=1 -timeout 180m $(go list work | grep -E '{{.SIMULATIONS}}') {{.CLI_ARGS}}

  long-race:
    desc: run all other tests at full length, under the race detector; needs gcc
    cmds:
      - tools/seaweedfs.sh install
      - CGO_ENABLED=1 tools/seaweedfs.sh run tools/postgres.sh run go test -count=1 -race -timeout 120m $(go list work | grep -vE '{{.SIMULATIONS}}') {{.CLI_ARGS}}
      # These two simulations run the product's goroutines concurrently.
      - CGO_ENABLED=1 go test -count=1 -race -short -timeout 120m ./cluster/tests/bubble ./storage/storagetest {{.CLI_ARGS}}

  long-variants:
    desc: run the scenarios on real sockets, over TLS and on three brokers, the memory checks, the heaviest Kafka tests, `test-release`, `fuzz` and `peers`
    cmds:
      - MARGAY_TEST_SOCKETS=1 MARGAY_TEST_SKIP_PROCESSES=1 {{.FRESH}} ./cluster/tests/caches ./cluster/tests/streams ./cluster/tests/tenants ./gateway/internal/httpapi
      - CGO_ENABLED=1 MARGAY_TEST_SOCKETS=1 MARGAY_TEST_TRANSPORT=tls tools/postgres.sh run {{.FRESH}} -timeout 120m -race {{.OVER_TLS}} ./client ./cluster/tests/caches ./cluster/tests/streams ./cluster/tests/queues ./cluster/tests/tenants ./cluster/tests/e2e
      - MARGAY_TEST_PEERS=quic tools/postgres.sh run {{.FRESH}} -short -timeout 60m ./cluster/tests/bubble ./cluster/tests/e2e
      # These skip under the race detector, whose own memory grows.
      - tools/postgres.sh run {{.FRESH}} -short=false -run 'TestBrokersLeakNothing|TestHugeMessagesAreNotHeld|Stays?With.*MemoryLimit' ./cluster/chaos ./cluster/tests/e2e ./cluster/tests/queues ./cmd/margay
      # These skip or shrink under the race detector, which would make their load time out.
      - "{{.FRESH}} -short=false -run 'TestFranzGo.*ETL|TestFranzGoShareGroups|TestIdleConsumerOfManyPartitions' ./cluster/tests/kafka"
      - task: test-replicated
      - task: test-release
        vars: { CLI_ARGS: -short=false -timeout 60m }
      - task: fuzz
      - task: peers

  weekly:
    desc: run what is too slow for each change (`vulnerabilities`, `test-bench`, `test-kafka-clients`, `test-serializers`, `test-containers`, `test-slow-link`, `mutations` and `long`); takes hours and needs root
    cmds:
      - task: vulnerabilities
      - task: test-bench
      - task: test-kafka-clients
      - task: test-serializers
      - task: test-containers
      - task: test-slow-link
      - task: mutations
      - task: long

  peers:
    desc: lint and smoke-test the drivers of the compared systems, and check their go.mod files (downloads a few hundred modules)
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
    desc: tidy the go.mod files that `peers` checks
    env: { GOWORK: "off" }
    cmds:
      - for: [peer, nats, etcd, redis, rabbitmq]
        cmd: go -C bench/peers/{{.ITEM}} mod tidy

  bench:
    desc: run the Go benchmarks of every package
    cmds:
      - go test -run '^$' -bench . -benchmem work {{.CLI_ARGS}}

  profile:*:
    desc: write CPU, allocation, block and mutex profiles of a node under load to bin/profile (`./task profile:pub -- --clients 64`; also latency, sub, fanout)
    vars:
      LOAD: '{{index .MATCH 0}}'
    deps: [build]
    cmds:
      - bin/margay bench {{.LOAD}} --profile bin/profile/{{.LOAD}} {{.CLI_ARGS}}
      - for: [cpu, allocs, block, mutex]
        cmd: go tool pprof -top -nodecount 15{{if eq .ITEM "allocs"}} -sample_index=alloc_space{{end}} bin/margay bin/profile/{{.LOAD}}/{{.ITEM}}.pprof

  versus:
    desc: compare Margay with other systems, and write docs/benchmarks (`./task versus -- -quick` to try it out)
    cmds:
      - go run ./bench/versus {{.CLI_ARGS}}

  standby:
    desc: measure a standby's lag, first copy, cost, promotion and memory (`-- -data-mib 10240` for a larger copy)
    cmds:
      - go build -o bin/links/ ./cmd/margay ./bench/lossy
      - unshare -rn bin/links/lossy standby -binaries bin/links -dir bin/links {{.CLI_ARGS}}

  bench-import:
    desc: measure the rate, lag and memory of `margay kafka-import`, and replays of what it has copied (`-- -source HOST:PORT` for a real Kafka); needs Linux
    deps: [build]
    cmds:
      - go run ./bench/kafkaimport -margay bin/margay {{.CLI_ARGS}}

  links:
    desc: measure long and thin links, and print the tables of docs/benchmarks/links.md (`-- -only first` for one row)
    cmds:
      - go build -o bin/links/ ./cmd/margay ./bench/lossy
      - GOWORK=off go build -C bench/peers/nats -o ../../../bin/links/nats .
      - unshare -rn bin/links/lossy table -binaries bin/links {{.CLI_ARGS}}

  herd:
    desc: measure how crowds of clients return after a restart, beside JetStream's (`-- -clients 1500` for fewer rows)
    cmds:
      - go build -o bin/herd/ ./cmd/margay ./bench/herd
      - GOWORK=off go build -C bench/peers/nats -o ../../../bin/herd/nats .
      - bin/herd/herd -binaries bin/herd {{.CLI_ARGS}}

  fleet:
    desc: measure what a client costs the servers, compared with JetStream's (`-- -clients 5000 -servers 1` for a large fleet)
    cmds:
      - go build -o bin/fleet/ ./cmd/margay ./bench/fleet
      - GOWORK=off go build -C bench/peers/nats -o ../../../bin/fleet/nats .
      - bin/fleet/fleet -binaries bin/fleet {{.CLI_ARGS}}

  grid:
    desc: run the fan-out and watch rows of `versus` (`./task grid -- -quick` to try it out)
    cmds:
      - go run ./bench/versus -only fanout,watch {{.CLI_ARGS}}

  soak:
    desc: run `margay cluster chaos` with its leak check, and then with all faults (`./task soak -- --minutes 30`)
    deps: [build]
    dir: bin
    cmds:
      - ./margay cluster chaos --minutes 10 --leaks {{.CLI_ARGS}}
      - ./margay cluster chaos --minutes 10 {{.CLI_ARGS}}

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

  vulnerabilities:
    desc: run the pinned govulncheck on the workspace; needs the network, for Go's database of vulnerabilities
    vars:
      VULN: { sh: tools/path.sh vuln govulncheck }
    cmds:
      # govulncheck must start in a module, and the workspace has none at its root.
      - '{{.VULN}} -C cmd {{.CLI_ARGS}} {{.MODULES | catLines}}'

  modules:
    desc: check that each module resolves its imports alone, go.mod files are tidy, and each dependency has one version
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

  fuzz:
    desc: run each fuzz target briefly (`./task fuzz -- -time 10m -match FuzzBatch` for longer)
    cmds:
      - GOWORK=off go -C tools build -o ../bin/tools/fuzz ./fuzz
      - bin/tools/fuzz {{.CLI_ARGS}}

  fuzz-long:
    desc: run each fuzz target for ten minutes, and keep the corpus in bin/fuzz for the next run (`-- -time 1h`)
    cmds:
      - GOWORK=off go -C tools build -o ../bin/tools/fuzz ./fuzz
      - bin/tools/fuzz -time 10m -corpus bin/fuzz {{.CLI_ARGS}}

  mutations:
    desc: break each design rule in a copy of the tree, and check that its named test fails (`-- -only WORD`, `-- -list`)
    cmds:
      - go run ./cluster/tests/mutations {{.CLI_ARGS}}

  explore:
    desc: model-check a shard with a consumer group under every pair of faults; slow (`./task explore -- -minutes 60`)
    cmds:
      - go test ./cluster/tests/explore/queues -count=1 -timeout 0 -v -run 'TestPairsOfFaults$|TestWalks' -states 20000000 -minutes 30 {{.CLI_ARGS}}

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
