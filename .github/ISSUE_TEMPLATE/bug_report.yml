name: Bug report
description: Report incorrect behavior, including a difference from Redis or Sentinel.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: >-
        Remove passwords, private keys and session data from everything that you paste. Report
        vulnerabilities privately, as described in SECURITY.md.
  - type: textarea
    id: behavior
    attributes:
      label: What happened, and what did you expect?
      description: If Redis behaves differently, include its reply.
    validations: {required: true}
  - type: textarea
    id: steps
    attributes:
      label: Steps to reproduce
      description: Include the relevant configuration and the number of nodes.
    validations: {required: true}
  - type: input
    id: version
    attributes:
      label: Version
      description: The output of `holdfast version`.
    validations: {required: true}
  - type: dropdown
    id: deployment
    attributes:
      label: Deployment
      options: [Package, Binary, Container, Kubernetes, Embedded in a Go program, Test server]
  - type: input
    id: client
    attributes:
      label: Client library
      description: Its name, version and mode (standalone, Sentinel or cluster).
  - type: textarea
    id: logs
    attributes:
      label: Status and logs
      description: The output of `holdfast status`, and the relevant log lines from each node.
      render: text
