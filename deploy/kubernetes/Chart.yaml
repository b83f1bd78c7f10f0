# A configurable Helm chart for holdfast.yaml. Create the secret first, as described in that file.
#
#   helm install holdfast deploy/kubernetes --set image=registry.example/holdfast:1.0
apiVersion: v2
name: holdfast
description: Session store for web applications
version: 1.0.0
