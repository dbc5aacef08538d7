# The console, and the Python and TypeScript clients. Taskfile.yml includes this file, and has the variables.
version: "3"

tasks:
  web:
    summary: generate the console's API types, format its source and rebuild its embedded assets; needs Node.js
    dir: gateway/web
    deps: [build]
    cmds:
      - npm ci
      - npm run types
      - npm run format
      - npm run build

  lint-web:
    summary: lint and type-check the console, and check that its API types and assets are current; needs Node.js
    dir: gateway/web
    run: once
    deps: [build]
    cmds:
      - npm ci
      - npm run types -- ../../bin/openapi.ts
      - diff -u src/api/openapi.ts ../../bin/openapi.ts || { echo "the console's API types are out of date; run ./task web"; exit 1; }
      - npm run lint
      - npm run build -- --outDir ../../bin/console
      - diff -rq ../../bin/console ../internal/console/dist || { echo 'the embedded assets are out of date; run ./task web'; exit 1; }

  test-web:
    summary: run `lint-web`, and test the console in a browser; needs Node.js, Chromium and kcat
    dir: gateway/web
    deps: [lint-web]
    cmds:
      - npm test

  sdk:
    summary: format the Python and TypeScript clients, and rebuild the latter's checked-in output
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
    summary: lint and type-check the Python and TypeScript clients, and check the latter's output; needs Node.js and micromamba
    deps: [sdk-tools]
    cmds:
      - cd sdk/python && {{.PYTHON}} -m ruff check && {{.PYTHON}} -m ruff format --check && {{.PYTHON}} -m mypy
      - cd sdk/typescript && npm run lint
      - rm -rf bin/sdk && cd sdk/typescript && npm run build -- --outDir ../../bin/sdk
      - diff -rq bin/sdk sdk/typescript/dist || { echo 'sdk/typescript/dist is out of date; run ./task sdk'; exit 1; }

  test-sdk-basics:
    summary: run one file of each of those clients' tests
    deps: [build, sdk-tools]
    cmds:
      - cd sdk/python && {{.PYTHON}} -m pytest -q tests/test_writes.py
      - cd sdk/typescript && node --import tsx --test --test-reporter=spec test/client.test.ts

  test-sdk:
    summary: run `lint-sdk` and `test-poison`, and test the Python and TypeScript clients; needs Chromium too
    deps: [build, lint-sdk]
    cmds:
      - task: test-sdk-languages
      - task: test-poison

  test-poison:
    summary: run a job that always fails through every kind of worker; needs Node.js and micromamba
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

  chaos-sdk:
    summary: run the Python and TypeScript clients under the faults of `margay cluster chaos` (`-- --minutes 10`)
    deps: [build, sdk-tools]
    dir: bin
    cmds:
      - ./margay cluster chaos {{.CLI_ARGS}} -- {{.ROOT_DIR}}/sdk/chaos.sh {{.PYTHON}}
