# The same as the chart chronik-operator with its default values, for those who do without helm:
#   kubectl apply --server-side -k deploy/operator
# docs/kubernetes/install.md has an overlay that changes the names of both images.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: chronik-system
resources:
  - ../../crds
  - namespace.yaml
  - operator.yaml
