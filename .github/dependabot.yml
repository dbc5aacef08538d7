# Each entry has one group, so that one pull request changes a dependency in all directories.
version: 2

updates:
  # The workspace, and the modules that import it. `./task modules` requires one version of each
  # dependency, also where it is indirect. If it fails, run `./task tidy peers:tidy`.
  - package-ecosystem: gomod
    directories:
      - /bench
      - /bench/peers/*
      - /broker
      - /client
      - /cluster
      - /cluster/tests/kafka
      - /cmd
      - /controlplane
      - /examples
      - /gateway
      - /internal
      - /kafka
      - /kafka/internal/explore
      - /node
      - /otelmargay
      - /router
      - /schemas
      - /storage
      - /transfer
      - /wire
    schedule: { interval: weekly }
    allow:
      - dependency-type: all
    groups:
      go: { patterns: ["*"] }
      go-security: { applies-to: security-updates, patterns: ["*"] }
    ignore:
      - dependency-name: margay.dev/*
      # Later versions read some stored cron expressions otherwise.
      - dependency-name: github.com/netresearch/go-cron
      # raft 1.8 needs a go-metrics without the package that raft-boltdb imports.
      - dependency-name: github.com/hashicorp/raft
        versions: [">= 1.8"]
      - dependency-name: github.com/hashicorp/go-metrics
        update-types: ["version-update:semver-minor", "version-update:semver-major"]

  # The tools, and the tests' programs. testdata/sarama is left out, because it tests an old release.
  - package-ecosystem: gomod
    directories:
      - /tools
      - /tools/lint
      - /tools/release
      - /tools/task
      - /tools/vuln
      - /cluster/tests/kafka/testdata/serializers/go
      - /cluster/tests/restapi/testdata/apiclient
    schedule: { interval: weekly }
    allow:
      - dependency-type: direct
      # go.mod marks a tool as indirect. tools/task/go.mod says why go-task is not listed.
      - dependency-name: github.com/golangci/golangci-lint/v2
      - dependency-name: github.com/oapi-codegen/oapi-codegen/v2
      - dependency-name: golang.org/x/vuln
      - dependency-name: gotest.tools/gotestsum
    groups:
      go-tools: { patterns: ["*"] }
      go-tools-security: { applies-to: security-updates, patterns: ["*"] }

  # The root's package.json repeats the TypeScript client's.
  - package-ecosystem: npm
    directories: [/, /sdk/typescript, /gateway/web]
    schedule: { interval: weekly }
    # The client's ranges bind its users, so they rise only if an update needs that.
    versioning-strategy: increase-if-necessary
    groups:
      npm: { patterns: ["*"] }
      npm-security: { applies-to: security-updates, patterns: ["*"] }

  - package-ecosystem: pip
    directory: /sdk/python
    schedule: { interval: weekly }
    versioning-strategy: increase-if-necessary
    groups:
      pip: { patterns: ["*"] }

  # Dependabot reads only files named compose.yaml. A test requires the same images in deploy/joined/monitoring.yaml.
  - package-ecosystem: docker-compose
    directory: /deploy/compose
    schedule: { interval: weekly }
    groups:
      images: { patterns: ["*"] }
    ignore:
      - dependency-name: margay # built from this tree

  - package-ecosystem: docker
    directory: /deploy
    schedule: { interval: weekly }

  - package-ecosystem: github-actions
    directories: [/, /.github/actions/ci]
    schedule: { interval: weekly }
    groups:
      actions: { patterns: ["*"] }
