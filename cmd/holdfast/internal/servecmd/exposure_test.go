package servecmd

import (
	"context"
	"net"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/cluster/secure"
)

const (
	clientCA = " --client-tls-cert c --client-tls-key k --client-tls-ca ca"
	peerCA   = " --peer-tls-cert c --peer-tls-key k --peer-tls-ca ca"
)

func TestExposedPortsAreRefused(t *testing.T) {
	hosts := map[string]string{"own": "127.0.1.1 ::1", "lan": "10.0.0.1", "both": "127.0.0.1 10.0.0.1"}
	lookup := func(_ context.Context, _, host string) (ips []net.IP, err error) {
		for ip := range strings.FieldsSeq(hosts[host]) {
			ips = append(ips, net.ParseIP(ip))
		}
		if ips == nil {
			return nil, &net.DNSError{IsNotFound: true}
		}
		return ips, nil
	}
	const everywhere = "--client-addr lan --http-addr lan --peer-addr lan"
	for args, want := range map[string]string{
		"":                        "",
		"--client-addr localhost": "",
		"--client-addr [::1] --http-addr 127.0.0.2":             "",
		"--client-addr [::ffff:127.0.0.1]":                      "",
		"--peer-addr own":                                       "",
		"--admin-addr lan":                                      "",
		"--advertise-client-addr lan --advertise-http-addr lan": "",

		"--client-addr :7420 --advertise-client-addr localhost": "client",
		"--peer-addr 0.0.0.0":           "peer",
		"--peer-addr [::]":              "peer",
		"--peer-addr both":              "peer",
		"--peer-addr unknown":           "peer",
		"--peer-addr localhost.example": "peer",
		"--http-addr 10.0.0.1":          "HTTP",

		everywhere:                      "client HTTP peer",
		everywhere + " --insecure":      "",
		everywhere + clientCA:           "peer",
		everywhere + " --access-file a": "peer",
		everywhere + peerCA:             "client HTTP",
		everywhere + peerCA + clientCA:  "",
		everywhere + peerCA + " --client-tls-cert c --client-tls-key k":        "client HTTP",
		everywhere + " --admin-tls-cert c --admin-tls-key k --admin-tls-ca ca": "client HTTP peer",
	} {
		err := finishedConfig(t, "--peers n1=a "+args).checkExposure(t.Context(), lookup)
		var named []string
		if err != nil {
			for _, m := range regexp.MustCompile(`the (\w+) port \(`).FindAllStringSubmatch(err.Error(), -1) {
				named = append(named, m[1])
			}
		}
		if strings.Join(named, " ") != want {
			t.Errorf("%s: %v, want a refusal of %q", args, err, want)
		}
	}
}

func TestInsecureOpensNothingOnASecuredNode(t *testing.T) {
	for args, want := range map[string]bool{
		"":                                    false,
		"--admin-changes any":                 false,
		"--insecure":                          true,
		"--insecure" + clientCA:               true,
		"--insecure" + peerCA:                 true,
		"--insecure" + clientCA + peerCA:      false,
		"--insecure --access-file a" + peerCA: false,
	} {
		if got := finishedConfig(t, "--peers n1=a "+args).nodeConfig(nil).Admin.Insecure; got != want {
			t.Errorf("%s: the admin port is open: %t", args, got)
		}
	}
}

func TestGatewayLendsNothingUnasked(t *testing.T) {
	const open, secrets, refused = "open", "secrets", "refused"
	const beyond = ":7424"
	serverTLS := secure.Files{Cert: "c", Key: "k"}
	mutualTLS := secure.Files{Cert: "c", Key: "k", CA: "ca"}
	for _, c := range []struct {
		cfg                   gatewayConfig
		without, withIdentity string
	}{
		{gatewayConfig{listen: "localhost:7424"}, open, secrets},
		{gatewayConfig{listen: "[::1]:7424", shareIdentity: true}, open, open},
		{gatewayConfig{listen: beyond}, refused, secrets},
		{gatewayConfig{listen: beyond, plainSecrets: true}, secrets, secrets},
		{gatewayConfig{listen: beyond, files: serverTLS}, secrets, secrets},
		{gatewayConfig{listen: beyond, files: serverTLS, shareIdentity: true}, refused, refused},
		{gatewayConfig{listen: beyond, files: mutualTLS}, open, secrets},
		{gatewayConfig{listen: beyond, files: mutualTLS, shareIdentity: true}, open, open},
		{gatewayConfig{listen: beyond, insecure: true}, open, secrets},
		{gatewayConfig{listen: beyond, insecure: true, shareIdentity: true}, open, open},
	} {
		for hasIdentity, want := range map[bool]string{false: c.without, true: c.withIdentity} {
			needs, err := c.cfg.needsSecrets(hasIdentity)
			got := open
			if err != nil {
				got = refused
			} else if needs {
				got = secrets
			}
			if got != want {
				t.Errorf("%+v, identity %t: %s, want %s", c.cfg, hasIdentity, got, want)
			}
		}
	}
}

// "holdfast install" refuses an open port only if the unit shows that the node would.
func TestExposureOfAService(t *testing.T) {
	const start = "ExecStart={ argv[]=holdfast serve --config /etc/holdfast/holdfast.yaml ; }\n"
	c := serveConfig{file: "/etc/holdfast/holdfast.yaml", clientAddr: ":7420"}
	for properties, refused := range map[string]bool{
		start + "Environment=\nEnvironmentFiles=\n":        true,
		start + "Environment=HOLDFAST_INSECURE=true\n":     false,
		start + "EnvironmentFiles=/etc/default/holdfast\n": false,
		strings.Replace(start, ";", "--insecure ;", 1):     false,
		strings.Replace(start, "/etc", "/opt", 1):          false,
		"": false,

		start + "Environment=HOLDFAST_LOG_LEVEL=debug\n":            true,
		start + "Environment=HOLDFAST_ACCESS_FILE=/etc/rules\n":     false,
		start + "Environment=HOLDFAST_CLIENT_ADDR=localhost:7420\n": false,
		strings.Replace(start, ";", "--client-tls-ca ca.pem ;", 1):  false,
	} {
		if err := c.checkServiceExposure(t.Context(), properties); (err != nil) != refused {
			t.Errorf("got %v with the unit %q", err, properties)
		}
	}
}
