name: Feature request
description: Suggest a command, an option or support for a client library.
labels: [enhancement]
body:
  - type: textarea
    id: goal
    attributes:
      label: What are you trying to do?
      description: Name the application or library that needs the feature.
    validations: {required: true}
  - type: textarea
    id: proposal
    attributes:
      label: What do you propose?
      description: If Redis has the feature, link to its documentation.
  - type: textarea
    id: workaround
    attributes:
      label: What is your current workaround?
