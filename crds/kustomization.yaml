apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - chronikaccesses.chronik.io.yaml
  - chronikclusters.chronik.io.yaml
  - chronikmirrors.chronik.io.yaml
  - chroniktopics.chronik.io.yaml
  - chronikusers.chronik.io.yaml
