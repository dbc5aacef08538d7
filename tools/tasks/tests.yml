# The tests that only CI runs, that need other programs, or that take long. Taskfile.yml includes this file, and has the variables.
version: "3"

tasks:
  test-release:
    summary: install a release of this platform in each documented way, and type-check the others; needs git, dpkg-deb, Node.js and micromamba
    dir: tools/release
    env: { MARGAY_TEST_PYTHON: "{{.PYTHON}}" }
    cmds:
      - ../../sdk/python/install-tools.sh
      - GOWORK=off {{.FRESH}} -parallel 3 . {{.CLI_ARGS}}

  test-processes:
    summary: run a kill, a failover, a join, a promotion, the Kafka clients and the releases' data on real processes
    deps: [build]
    env: { MARGAY_TEST_BINARY: "{{.BINARY}}" }
    vars:
      LISTED: { sh: "awk '/^[a-z]/ { print $3 }' tools/check/gate.txt | paste -sd '|' -" }
    cmds:
      - tools/postgres.sh install
      - tools/postgres.sh run {{.FRESH}} -parallel 3 -run '^({{.LISTED}})$' ./cluster/tests/upgrade ./cluster/tests/e2e ./cluster/tests/kafka {{.CLI_ARGS}}

  test-race:
    summary: test the transports, the broker, the client and the Kafka listener under the race detector; needs gcc (`long` covers all packages, and the servers that tests start)
    vars:
      # These packages and their tests start no goroutine, so the detector would only slow them down.
      SEQUENTIAL: "/(router/hash|broker/internal/.*/(logread|timeindex|timekeeper|timetable)|client/internal/(contexts|fold|order|settle)|kafka/internal/(assignor|consumergroup|epoch|explore|topicconfig|txn))$"
      PACKAGES: >-
        ./broker ./broker/internal/... ./broker/cache ./broker/host ./broker/ingress ./broker/stream
        ./wire/session ./router/... ./client/... ./node/internal/filepool ./kafka/...
    cmds:
      - CGO_ENABLED=1 {{.TEST}} -race $(go list {{.PACKAGES}} | grep -vE '{{.SEQUENTIAL}}') {{.CLI_ARGS}}
      # The concurrent tests of a package that is otherwise sequential.
      - CGO_ENABLED=1 {{.TEST}} -race -run '^Test(DiskOn|Memory|FlushFailsUnderLoad)' ./storage/storagetest {{.CLI_ARGS}}

  compat-upgrade:
    summary: upgrade a cluster of the previous release under load
    cmds:
      - task: compat
        vars: { CLI_ARGS: "-run ^TestReleasedBinaryUpgradesUnderLoad$/^brokers_first$" }

  test-tls:
    summary: run the node's tests over TLS on TCP instead of QUIC (`long` adds the client, caches, streams, queues, tenants and killed processes)
    deps: [build]
    env: { MARGAY_TEST_TRANSPORT: tls, MARGAY_TEST_BINARY: "{{.BINARY}}" }
    cmds:
      - tools/postgres.sh run {{.FRESH}} {{.OVER_TLS}} {{.CLI_ARGS}}

  test-sweep:
    summary: check that each fault of `margay cluster sweep` exposes its bug, and that correct applications pass; needs micromamba
    deps: [build, sdk-tools]
    env: { MARGAY_TEST_SWEEP: "1", MARGAY_TEST_PYTHON: "{{.PYTHON}}", MARGAY_TEST_BINARY: "{{.BINARY}}" }
    cmds:
      - tools/postgres.sh install
      - "tools/postgres.sh run {{.FRESH}} -parallel 4 ./examples/billing ./examples/election ./examples/shop/trial ./cluster/sweep {{.CLI_ARGS}}" # they mostly wait

  test-kafka-clients:
    summary: install and test the Python, JavaScript and Java clients of Kafka, an older sarama, and rsyslog; needs root, micromamba, Node.js and a JDK
    env: { MARGAY_TEST_KAFKA_CLIENTS: "{{.ROOT_DIR}}/bin/kafka-clients" }
    cmds:
      - cluster/tests/kafka/install-clients.sh "$MARGAY_TEST_KAFKA_CLIENTS"
      - "{{.FRESH}} -v ./cluster/tests/kafka -run 'Clients|Kafkajs|Rsyslog' {{.CLI_ARGS}}"

  test-serializers:
    summary: exchange records with Confluent's serializers for Python, Node.js and Go, on joined nodes; needs Node.js, micromamba and gcc
    deps: [build]
    env: { MARGAY_TEST_SERIALIZERS: "{{.ROOT_DIR}}/bin/serializers", MARGAY_TEST_BINARY: "{{.BINARY}}" }
    cmds:
      - cluster/tests/kafka/install-serializers.sh "$MARGAY_TEST_SERIALIZERS"
      - "{{.FRESH}} -v ./cluster/tests/kafka -run 'ConfluentsSerializers|RegistryClientOfKafkaJS|SchemaGuide' {{.CLI_ARGS}}"

  test-deploy:
    summary: test the Helm chart, Compose project, dashboard and alerts; needs root and deploy/install-tools.sh
    deps: [build]
    env: { MARGAY_TEST_DEPLOY: "{{.ROOT_DIR}}/bin/margay" }
    cmds:
      - PATH="$PWD/bin/deploy/bin:$PATH" tools/postgres.sh run {{.FRESH}} ./cmd/internal/deploytest {{.CLI_ARGS}}

  test-containers:
    summary: build the image, and run it under Docker and a kubelet; needs root, and installs Debian and conda-forge packages
    deps: [build, sdk-tools]
    env: { MARGAY_TEST_CONTAINERS: "{{.ROOT_DIR}}/bin/margay" }
    cmds:
      - deploy/install-tools.sh
      - deploy/install-engines.sh
      - PATH="$PWD/bin/deploy/bin:$PWD/bin/kubernetes/bin:$PATH" tools/postgres.sh run {{.FRESH}} -timeout 60m -v ./cmd/internal/deploytest {{.CLI_ARGS}}

  test-replicated:
    summary: run the stream, cache and queue scenarios on three brokers instead of one node
    env: { MARGAY_TEST_BROKERS: "3" }
    cmds:
      - go test -count=1 -short -timeout 20m ./cluster/tests/streams ./cluster/tests/caches ./cluster/tests/queues ./cluster/tests/processors ./cluster/tests/tenants {{.CLI_ARGS}}

  test-slow-link:
    summary: run the scenarios and both SDKs' tests at 80 ms, 10 Mbit/s and 0.5% loss (`-- -only kafka/`); needs Linux, root, iproute2 and what `test-sdk` needs
    deps: [build, sdk-tools]
    env: { MARGAY_TEST_BINARY: "{{.BINARY}}" }
    cmds:
      - tools/postgres.sh install
      - go test -c -o bin/slowlink/ ./cluster/tests/streams ./cluster/tests/caches ./cluster/tests/queues ./cluster/tests/kafka ./cluster/tests/e2e
      - go build -o bin/slowlink/ ./bench/slowlink
      - tools/postgres.sh run bin/slowlink/slowlink -python {{.PYTHON}} {{.CLI_ARGS}}

  long:
    summary: run every test, including the long ones that -short skips
    cmds:
      - task: long-simulations
      - task: long-race
      - task: long-variants

  long-simulations:
    summary: run the simulations and model checks at full length, with 20,000 seeds
    cmds:
      - go test -count=1 -timeout 180m $(go list work | grep -E '{{.SIMULATIONS}}') {{.CLI_ARGS}}

  long-race:
    summary: run all other tests at full length, under the race detector; needs gcc
    cmds:
      - tools/seaweedfs.sh install
      - CGO_ENABLED=1 tools/seaweedfs.sh run tools/postgres.sh run go test -count=1 -race -timeout 120m $(go list work | grep -vE '{{.SIMULATIONS}}') {{.CLI_ARGS}}
      # These two simulations run the product's goroutines concurrently.
      - CGO_ENABLED=1 go test -count=1 -race -short -timeout 120m ./cluster/tests/bubble ./storage/storagetest {{.CLI_ARGS}}

  long-variants:
    summary: run the scenarios on real sockets, over TLS and on three brokers, the memory checks, the heaviest Kafka tests, `test-release`, `fuzz` and `peers`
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
    summary: run what is too slow for each change (`vulnerabilities`, `test-bench`, `test-kafka-clients`, `test-serializers`, `test-containers`, `test-slow-link`, `mutations` and `long`); takes hours and needs root
    cmds:
      - task: vulnerabilities
      - task: test-bench
      - task: test-kafka-clients
      - task: test-serializers
      - task: test-containers
      - task: test-slow-link
      - task: mutations
      - task: long

  soak:
    summary: run `margay cluster chaos` with its leak check, and then with all faults (`./task soak -- --minutes 30`)
    deps: [build]
    dir: bin
    cmds:
      - ./margay cluster chaos --minutes 10 --leaks {{.CLI_ARGS}}
      - ./margay cluster chaos --minutes 10 {{.CLI_ARGS}}

  vulnerabilities:
    summary: run the pinned govulncheck on the workspace; needs the network, for Go's database of vulnerabilities
    vars:
      VULN: { sh: tools/path.sh vuln govulncheck }
    cmds:
      # govulncheck must start in a module, and the workspace has none at its root.
      - '{{.VULN}} -C cmd {{.CLI_ARGS}} {{.MODULES | catLines}}'

  fuzz:
    summary: run each fuzz target briefly (`./task fuzz -- -time 10m -match FuzzBatch` for longer)
    cmds:
      - GOWORK=off go -C tools build -o ../bin/tools/fuzz ./fuzz
      - bin/tools/fuzz {{.CLI_ARGS}}

  fuzz-long:
    summary: run each fuzz target for ten minutes, and keep the corpus in bin/fuzz for the next run (`-- -time 1h`)
    cmds:
      - GOWORK=off go -C tools build -o ../bin/tools/fuzz ./fuzz
      - bin/tools/fuzz -time 10m -corpus bin/fuzz {{.CLI_ARGS}}

  mutations:
    summary: break each design rule in a copy of the tree, and check that its named test fails (`-- -only WORD`, `-- -list`)
    cmds:
      - go run ./cluster/tests/mutations {{.CLI_ARGS}}

  sim:
    summary: run the deterministic fault simulation (`./task sim -- --cluster --seeds 500`)
    cmds:
      - go run ./cluster/tests/simulate {{.CLI_ARGS}}

  explore:
    summary: model-check a shard with a consumer group under every pair of faults; slow (`./task explore -- -minutes 60`)
    cmds:
      - go test ./cluster/tests/explore/queues -count=1 -timeout 0 -v -run 'TestPairsOfFaults$|TestWalks' -states 20000000 -minutes 30 {{.CLI_ARGS}}
