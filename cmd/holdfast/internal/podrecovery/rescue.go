package podrecovery

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recoverycli"
	"github.com/holdfast-lock/holdfast/internal/atomicfile"
	"github.com/holdfast-lock/holdfast/internal/plural"
)

// rescueDir is in the current directory. The UID tells a copy of the installation from the original, which has the same cluster ID.
func (s *site) rescueDir() string { return fmt.Sprintf("rescue-%s-%.8s", s.name, s.set.UID) }

// Rescue leaves out a cluster that has a leader, which this command does not stop, and which may be the wrong one.
func (s *site) Rescue(ids []string) (_ []recovery.Backup, failures error) {
	if s.hasLeader() {
		return nil, nil
	}
	for _, n := range s.nodes {
		if !slices.Contains(ids, n.ID) {
			continue
		}
		if err := s.rescue(n); err != nil {
			failures = errors.Join(failures, fmt.Errorf("%w of %s: %w", recovery.ErrNotRescued, n.ID, err))
		}
	}
	if failures != nil && s.request.Confirmed {
		failures = fmt.Errorf("%w (to be asked whether to go on without one, leave --yes out)", failures)
	}
	return recoverycli.Rescued(s, s.rescueDir()), failures
}

func (s *site) rescue(n recovery.Node) error {
	client, err := s.adminClient(s.pods[n.ID])
	if err != nil {
		return err
	}
	addr, stop, err := s.k.forward(s.ctx, n.ID)
	if err != nil {
		return err
	}
	defer stop()

	var archive bytes.Buffer
	if err := client.Download(s.ctx, adminclient.NodeStatus{Endpoint: addr, Address: addr, Status: n.Status}, &archive); err != nil {
		return err
	}
	m, _, err := backup.Read(bytes.NewReader(archive.Bytes()))
	if err != nil {
		return err
	}

	dir := s.rescueDir()
	file := recoverycli.RescueFile(dir, n.ID)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	// The operator is about to commit the values, and a backup has every token.
	if err := os.WriteFile(filepath.Join(dir, ".gitignore"), []byte("*\n"), 0o600); err != nil {
		return err
	}
	if err := atomicfile.Write(file, archive.Bytes(), 0o600, -1, -1); err != nil {
		return err
	}
	s.Say("saved %s, with %s", file, plural.Count(m.Locks, "lock"))
	return nil
}

// adminClient has the operator's credentials that commands in the pod use. They stay in memory.
func (s *site) adminClient(p pod) (*adminclient.Client, error) {
	files := map[string][]byte{}
	for _, setting := range []string{"tls-ca", "tls-cert", "tls-key", "secret-file"} {
		file := p.container().Env.get(setting).Value
		if file == "" {
			continue
		}
		content, err := s.readMounted(p, file)
		if err != nil {
			return nil, fmt.Errorf("read the operator's credentials: %w", err)
		}
		files[setting] = content
	}

	client := &adminclient.Client{Dial: s.dialAdmin}
	if secret := files["secret-file"]; secret != nil {
		client.Secret = func() (string, error) { return strings.TrimSpace(string(secret)), nil }
	}
	if files["tls-ca"] != nil {
		client.TLS = func() (*tls.Config, error) { return tlsConfig(files["tls-ca"], files["tls-cert"], files["tls-key"]) }
	}
	return client, nil
}

func tlsConfig(ca, cert, key []byte) (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca) // without any, the handshake fails
	if cert == nil {
		return config, nil
	}
	pair, err := tls.X509KeyPair(cert, key)
	config.Certificates = []tls.Certificate{pair}
	return config, err
}

// readMounted returns a pod's file from the Secret behind it.
func (s *site) readMounted(p pod, file string) ([]byte, error) {
	m := p.container().mountOf(file)
	i := slices.IndexFunc(p.Spec.Volumes, func(v volume) bool { return v.Name == m.Name && v.Secret.SecretName != "" })
	if i < 0 {
		return nil, fmt.Errorf("%s is not mounted from a Secret", file)
	}

	source := p.Spec.Volumes[i].Secret
	inVolume := strings.TrimPrefix(m.SubPath+strings.TrimPrefix(file, m.MountPath), "/")
	key := inVolume
	for _, item := range source.Items {
		if item.Path == inVolume {
			key = item.Key
		}
	}
	data, err := s.k.secret(s.ctx, source.SecretName)
	if err == nil && data[key] == nil {
		err = fmt.Errorf("the Secret %s has no key %s", source.SecretName, key)
	}
	return data[key], err
}
