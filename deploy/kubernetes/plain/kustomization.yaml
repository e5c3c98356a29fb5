# kubectl apply -k deploy/kubernetes/plain
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: holdfast
resources:
  - namespace.yaml
  - ../base
replicas:
  - name: holdfast
    count: 3 # change it here: the next apply undoes "kubectl scale"
images:
  - name: holdfast
    newName: holdfast # the image name in your registry
    newTag: latest # prefer one tag per version: hosts keep their cached copy of "latest"
