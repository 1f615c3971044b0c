apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - chronikclusters.chronik.io.yaml
  - chroniktopics.chronik.io.yaml
  - chronikusers.chronik.io.yaml
