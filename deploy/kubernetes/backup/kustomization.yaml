# Hourly backups of the cluster in kubernetes/plain or one of its variants, retained for two days:
#
#   kubectl apply -k deploy/kubernetes/backup
#
# With TLS, the job presents a node's certificate. If the nodes have an --access-file, give that identity
# "admin: true". With that file and no TLS, set HOLDFAST_SECRET_FILE on the job and HOLDFAST_PLAIN_SECRETS="true"
# on the nodes. The backup volume shares a failure domain with the nodes' volumes, so also copy the files elsewhere.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: holdfast
resources:
  - cronjob.yaml
  - configmap.yaml
  - volume.yaml
  - networkpolicy.yaml
images:
  - name: holdfast
    newName: holdfast # as in kubernetes/plain
    newTag: latest
