# Hourly backups of the cluster in kubernetes/plain, retained for two days:
#
#   kubectl apply -k deploy/kubernetes/backup
#
# If --access-file restricts who may read backups, set HOLDFAST_SECRET_FILE on the job and
# HOLDFAST_PLAIN_SECRETS="true" on the nodes: their admin port has no TLS in this setup, so it rejects
# secrets by default. The backup volume shares a failure domain with the nodes' volumes, so also copy
# the files elsewhere.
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
