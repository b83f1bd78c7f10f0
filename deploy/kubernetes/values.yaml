# Overrides for holdfast.yaml. Empty values keep the defaults.
image: ""
# Additional directives, for example [--maxmemory=1gb]
args: []
# Resources per pod, for example {limits: {memory: 4Gi}, requests: {cpu: 2, memory: 4Gi}}
resources: {}
# Size and storage class of each pod's volume
storage: ""
storageClass: ""
