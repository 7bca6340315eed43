# A cluster of three nodes: docs/kubernetes.md. No Kubernetes cluster has run these files yet.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [scribe.yaml]
images:
  # Build packaging/docker/Dockerfile, push the image, and name it here.
  - { name: scribe-ledger, newName: registry.example.com/scribe-ledger, newTag: 0.1.7 }
configMapGenerator:
  - { name: scribe, files: [scribe.toml, start] }
