# The benchmarks, and the comparisons with other systems. Taskfile.yml includes this file, and has the variables.
version: "3"

tasks:
  test-bench:
    summary: test the benchmark programs
    cmds:
      - "{{.FRESH}} ./bench/... {{.CLI_ARGS}}"

  bench-sdk:
    summary: measure the Python and TypeScript clients' pushes, compared with BullMQ's and Go's, and then their workers (`-- MESSAGES`)
    deps: [build, sdk-tools]
    cmds:
      - sdk/bench-tools.sh
      - cd sdk/typescript && node --import tsx tools/bench-push.ts --python {{.PYTHON}}
      - "{{.PYTHON}} sdk/python/tools/bench.py {{.CLI_ARGS}}"
      - cd sdk/typescript && node --import tsx tools/bench.ts {{.CLI_ARGS}}

  bench-sdk-pushes:
    summary: run only the pushes of bench-sdk (`-- --rounds 1 --seconds 2 --jobs 200000`); needs Linux
    deps: [build, sdk-tools]
    cmds:
      - sdk/bench-tools.sh
      - cd sdk/typescript && node --import tsx tools/bench-push.ts --python {{.PYTHON}} {{.CLI_ARGS}}

  bench-interfaces:
    summary: measure the CPU time per record of each feature through each interface (`-- --only replay --shards 32`); needs Linux and kcat
    deps: [build, sdk-tools]
    cmds:
      - go build -o bin/interfaces ./bench/interfaces
      - cd sdk/typescript && node --import tsx tools/bench-interfaces.ts --python {{.PYTHON}} {{.CLI_ARGS}}

  peers:
    summary: lint and smoke-test the drivers of the compared systems, and check their go.mod files (downloads a few hundred modules)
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
    summary: tidy the go.mod files that `peers` checks
    env: { GOWORK: "off" }
    cmds:
      - for: [peer, nats, etcd, redis, rabbitmq]
        cmd: go -C bench/peers/{{.ITEM}} mod tidy

  bench:
    summary: run the Go benchmarks of every package
    cmds:
      - go test -run '^$' -bench . -benchmem work {{.CLI_ARGS}}

  profile:*:
    summary: write CPU, allocation, block and mutex profiles of a node under load to bin/profile (`./task profile:pub -- --clients 64`; also latency, sub, fanout)
    vars:
      LOAD: '{{index .MATCH 0}}'
    deps: [build]
    cmds:
      - bin/margay bench {{.LOAD}} --profile bin/profile/{{.LOAD}} {{.CLI_ARGS}}
      - for: [cpu, allocs, block, mutex]
        cmd: go tool pprof -top -nodecount 15{{if eq .ITEM "allocs"}} -sample_index=alloc_space{{end}} bin/margay bin/profile/{{.LOAD}}/{{.ITEM}}.pprof

  versus:
    summary: compare Margay with other systems, and write docs/benchmarks (`./task versus -- -quick` to try it out)
    cmds:
      - go run ./bench/versus {{.CLI_ARGS}}

  standby:
    summary: measure a standby's lag, first copy, cost, promotion and memory (`-- -data-mib 10240` for a larger copy)
    cmds:
      - go build -o bin/links/ ./cmd/margay ./bench/lossy
      - unshare -rn bin/links/lossy standby -binaries bin/links -dir bin/links {{.CLI_ARGS}}

  bench-import:
    summary: measure the rate, lag and memory of `margay kafka-import`, and replays of what it has copied (`-- -source HOST:PORT` for a real Kafka); needs Linux
    deps: [build]
    cmds:
      - go run ./bench/kafkaimport -margay bin/margay {{.CLI_ARGS}}

  links:
    summary: measure long and thin links, and print the tables of docs/benchmarks/links.md (`-- -only first` for one row)
    cmds:
      - go build -o bin/links/ ./cmd/margay ./bench/lossy
      - GOWORK=off go build -C bench/peers/nats -o ../../../bin/links/nats .
      - unshare -rn bin/links/lossy table -binaries bin/links {{.CLI_ARGS}}

  herd:
    summary: measure how crowds of clients return after a restart, beside JetStream's (`-- -clients 1500` for fewer rows)
    cmds:
      - go build -o bin/herd/ ./cmd/margay ./bench/herd
      - GOWORK=off go build -C bench/peers/nats -o ../../../bin/herd/nats .
      - bin/herd/herd -binaries bin/herd {{.CLI_ARGS}}

  fleet:
    summary: measure what a client costs the servers, compared with JetStream's (`-- -clients 5000 -servers 1` for a large fleet)
    cmds:
      - go build -o bin/fleet/ ./cmd/margay ./bench/fleet
      - GOWORK=off go build -C bench/peers/nats -o ../../../bin/fleet/nats .
      - bin/fleet/fleet -binaries bin/fleet {{.CLI_ARGS}}

  grid:
    summary: run the fan-out and watch rows of `versus` (`./task grid -- -quick` to try it out)
    cmds:
      - go run ./bench/versus -only fanout,watch {{.CLI_ARGS}}
