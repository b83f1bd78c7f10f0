# golangci-lint v2, pinned in tools/go.mod. Run it with "make lint".
version: "2"
run:
  allow-parallel-runners: true
  timeout: 10m
  build-tags: []
linters:
  default: none
  enable: # alphabetical
    - bodyclose
    - contextcheck
    - copyloopvar
    - durationcheck
    - errcheck
    - errname
    - errorlint
    - exhaustive
    - forbidigo
    - gochecknoinits
    - gocognit
    - godot
    - gosec
    - govet
    - ineffassign
    - lll
    - misspell
    - modernize
    - nestif
    - nilerr
    - noctx
    - nolintlint
    - predeclared
    - promlinter
    - revive
    - sloglint
    - staticcheck
    - thelper
    - tparallel
    - unconvert
    - unparam
    - unused
    - usestdlibvars
    - usetesting
    - wastedassign
  settings:
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.(Now|Since|Until)$
          msg: accept a clock.Clock or the current time as an argument
        - pattern: ^time\.Sleep$
          msg: wait for an event or a condition with a deadline
        - pattern: ^fmt\.Print(f|ln)?$
          msg: use the logger
        - pattern: ^panic$
          msg: return an error; panic only on a broken invariant, with //nolint:forbidigo and the reason
    gocognit:
      min-complexity: 20
    lll:
      line-length: 100
      tab-width: 4
    nestif:
      min-complexity: 5
    sloglint:
      forbidden-keys: [error] # use err
    nolintlint:
      require-explanation: true
      require-specific: true
    exhaustive:
      default-signifies-exhaustive: true
    gosec:
      excludes: [G104, G115]
    govet:
      enable-all: true
      disable: [fieldalignment, shadow]
    thelper:
      tb: {name: false, begin: false} # a TB is often named t, and callbacks are not helpers
    revive:
      rules:
        - {name: exported}
        - {name: package-comments}
        - {name: context-as-argument}
        - {name: error-naming}
        - {name: receiver-naming}
  exclusions:
    generated: lax
    presets: [std-error-handling]
    rules:
      # The line limit applies to comments, not to code.
      - {linters: [lll], source: '^\s*([^/\s]|//nolint)'}
      # Command handlers get their context from the connection or from cobra, not from their builder.
      - {path: 'cmd/holdfast/|internal/node/(full/offline|instance_test)', linters: [contextcheck]}
      # The signature of apply is fixed by the Event interface.
      - {path: store/primacy/, linters: [unparam], text: apply}
      - {path: internal/sys/clock/, linters: [forbidigo]}
      - {path: cmd/, linters: [forbidigo], text: fmt}
      - {path: _test\.go, linters: [errcheck, gocognit, gosec, noctx, unparam]}
      # These packages are test code, although their files are not named _test.go.
      - {path: 'integration/internal/|internal/testkit/(deployment|differential|harness|partition|workload)/', linters: [errcheck, gosec]}
      - {path: integration/sim/, linters: [gosec]} # needs no secure random numbers, and its paths are trusted
      - {path: _test\.go, linters: [forbidigo], text: 'clock|panic|logger'}
      # The function passed to simulate is the body of a test, not a helper.
      - {path: raftnode/.*_test\.go, linters: [thelper], source: 'simulate\(t, func'}
      # Tests with real processes measure real time and poll with a deadline.
      - {path: '(integration|internal/testkit)/', linters: [forbidigo], text: 'clock|condition|logger'}
      # The testkit functions that they call use timeouts instead of contexts.
      - {path: 'integration/(bench|sim/world)/|integration/internal/verify/', linters: [contextcheck]}
      # Subtests that share a cluster run sequentially, in parallel with other tests.
      - {path: 'integration/', linters: [tparallel]}
formatters:
  enable: [gci, gofumpt]
  settings:
    gci:
      sections: [standard, default, prefix(github.com/holdfast/holdfast)]
