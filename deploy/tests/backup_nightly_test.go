//go:build integration && nightly

package tests

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	certsv1 "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

// With each TLS overlay, the backup job gets a backup. Without the overlay's credentials, it fails and saves nothing.
func TestBackupJobWithTLS(t *testing.T) {
	t.Parallel()
	s := manifestSite(t, currentVersion(t), "tls")
	for i := range s.nodes {
		s.starts(i)
	}
	file := func(name string) string { return filepath.Join(s.certs, name) }
	managed := allOf[*certsv1.Certificate](objects(t, "kubernetes/cert-manager"))
	nodes := managed[slices.IndexFunc(managed, func(c *certsv1.Certificate) bool { return len(c.Spec.DNSNames) > 0 })]

	for overlay, secrets := range map[string]secretFiles{
		"tls":          s.tlsSecret(),
		"cert-manager": {nodes.Spec.SecretName: {"ca.crt": file("ca.pem"), "tls.crt": file("holdfast-1.pem"), "tls.key": file("holdfast-1-key.pem")}},
	} {
		saved, err := s.runBackupJob(overlay, secrets)
		if err != nil || saved != 1 {
			t.Errorf("%s: %d backups: %v", overlay, saved, err)
		}
	}
	saved, err := s.runBackupJob("base", s.tlsSecret())
	if err == nil || !strings.Contains(err.Error(), "exit status 77") || saved != 0 {
		t.Errorf("without credentials: %d backups: %v", saved, err)
	}
}

// secretFiles has the file of each key of each Secret.
type secretFiles map[string]map[string]string

// tlsSecret returns the Secret that kubernetes/tls tells the operator to create.
func (s *site) tlsSecret() secretFiles {
	files, _ := filepath.Glob(s.certs + "/holdfast-*.pem")
	keys := map[string]string{"ca.pem": s.certs + "/ca.pem"}
	for _, file := range files {
		keys[filepath.Base(file)] = file
	}
	return secretFiles{"holdfast-tls": keys}
}

// runBackupJob runs the pod of kubernetes/backup with an overlay's ConfigMap, and returns the number of files that it saved.
func (s *site) runBackupJob(overlay string, secrets secretFiles) (saved int, err error) {
	t := s.t
	pod := oneOf[*batchv1.CronJob](t, objects(t, "kubernetes/backup")).Spec.JobTemplate.Spec.Template.Spec
	c := pod.Containers[0]
	env := taskEnv(t, "holdfast", pod)
	if config := render(t, "kubernetes/"+overlay).backupEnv; config.Name == c.EnvFrom[0].ConfigMapRef.Name {
		for name, value := range config.Data {
			env = append(env, name+"="+value)
		}
	}

	backups, certs := t.TempDir(), t.TempDir()
	shell(t, `chmod 777 "$0" "$1"`, backups, certs)
	for _, source := range pod.Volumes[1].Projected.Sources {
		items := source.Secret.Items
		for key, file := range secrets[source.Secret.Name] {
			i := slices.IndexFunc(items, func(item corev1.KeyToPath) bool { return item.Key == key })
			if i >= 0 {
				shell(t, `cp "$0" "$1"`, file, filepath.Join(certs, items[i].Path))
			} else if items == nil { // the volume has every key
				shell(t, `cp "$0" "$1"`, file, filepath.Join(certs, key))
			}
		}
	}

	_, err = tryDocker(slices.Concat([]string{
		"run", "--rm", "--network", s.network, "--dns", "127.0.0.1", "--no-healthcheck", "--read-only",
		"--volume", backups + ":" + c.VolumeMounts[0].MountPath, "--volume", certs + ":" + c.VolumeMounts[1].MountPath + ":ro",
	}, envOptions(env), []string{needImage(t)}, c.Args)...)
	files, _ := filepath.Glob(backups + "/*.tar")
	return len(files), err
}
