package full

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/authority"
)

// securePorts returns directives that enable TLS on all client ports. The ports are numbered
// consecutively from the given one.
func securePorts(first int, certs string) []string {
	return append(
		authority.Directives(certs),
		"port", "0", "tls-port", strconv.Itoa(first), "sentinel-port", "0", "sentinel-tls-port", strconv.Itoa(first+1),
		"metrics-port", strconv.Itoa(first+2), "metrics-tls", "yes",
	)
}

func withoutCertificate(cfg *tls.Config) *tls.Config {
	cfg = cfg.Clone()
	cfg.Certificates = nil
	return cfg
}

// A node can run with only TLS ports, which it then advertises. By default, clients need a
// certificate but load balancer probes do not.
func TestAllPortsWithTLS(t *testing.T) {
	t.Parallel()
	ca, dir := authority.New(t), t.TempDir()
	ca.Write(t, dir, authority.CertSpec{Names: []string{"127.0.0.1"}})
	i := single(t, securePorts(testkit.Ports(t), dir)...).node
	known := ca.Client(t)
	data := testkit.MustDialTLS(t, i.DataAddr().String(), known)
	data.MustDo(t, "SET", "k", "v")
	_, port, _ := net.SplitHostPort(i.DataAddr().String())
	info := testkit.ParseInfo(string(data.MustDo(t, "INFO").Text))
	if info["tcp_port"] != port {
		t.Errorf("INFO reports tcp_port:%s, want %s", info["tcp_port"], port)
	}
	for _, name := range []string{"tls_server_cert_expires_in_seconds", "tls_ca_cert_expires_in_seconds", "tls_sentinel_server_cert_expires_in_seconds"} {
		if left, err := strconv.Atoi(info[name]); err != nil || left < 364*24*3600 || left > 365*24*3600 {
			t.Errorf("INFO reports %s:%s, want a year", name, info[name])
		}
	}
	if got := testkit.MustDialTLS(t, i.SentinelAddr().String(), known).MustDo(t, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster").Strings(); strings.Join(got, ":") != i.DataAddr().String() {
		t.Errorf("the Sentinel port reports %q, want %s", got, i.DataAddr())
	}
	for name, addr := range map[string]net.Addr{"data": i.DataAddr(), "sentinel": i.SentinelAddr()} {
		// In TLS 1.3, the client finishes its handshake before it learns of the rejection.
		if _, err := testkit.MustDialTLS(t, addr.String(), withoutCertificate(known)).Do("PING"); err == nil {
			t.Errorf("%s: a client without a certificate is served", name)
		}
	}
	for _, page := range []struct {
		path string
		cfg  *tls.Config
		want int
	}{
		{"/readyz", withoutCertificate(known), http.StatusOK},
		{"/metrics", withoutCertificate(known), http.StatusForbidden},
		{"/", withoutCertificate(known), http.StatusForbidden},
		{"/status.json", withoutCertificate(known), http.StatusForbidden},
		{"/metrics", known, http.StatusOK},
	} {
		client := http.Client{Transport: &http.Transport{TLSClientConfig: page.cfg, DisableKeepAlives: true}}
		got, err := client.Get("https://" + i.MetricsAddr().String() + page.path)
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(got.Body)
		_ = got.Body.Close()
		if metric := `holdfast_certificate_expiry_seconds{certificate="server",port="sentinel"} 3.`; got.StatusCode == http.StatusOK && page.path == "/metrics" && !strings.Contains(string(text), metric) {
			t.Errorf("%s has no line %s, %v", page.path, metric, err)
		}
		if got.StatusCode != page.want {
			t.Errorf("%s returned %s, want %d", page.path, got.Status, page.want)
		}
	}
}

// tlsPort describes a TLS port, a request to send to it, and the expected first line of the reply.
type tlsPort struct {
	name           string
	port           int
	request, reply string
}

// openTLSNode starts a node that uses the certificate in dir on every port. It returns the node's
// client ports.
func openTLSNode(t *testing.T, dir string, directives ...string) []tlsPort {
	t.Helper()
	first := testkit.Ports(t)
	clusterPort := []string{"cluster-client-tls-port", strconv.Itoa(first + 3)}
	single(t, slices.Concat(securePorts(first, dir), clusterPort, directives)...)
	return []tlsPort{
		{"data", first, "PING\r\n", "+PONG"},
		{"sentinel", first + 1, "PING\r\n", "+PONG"},
		{"metrics", first + 2, "GET /metrics HTTP/1.0\r\n\r\n", "HTTP/1.0 200 OK"},
		{"cluster client", first + 3, "PING\r\n", "+PONG"},
	}
}

// selfSigned uses openssl to create a self-signed certificate and returns its directory.
func selfSigned(t *testing.T, newKey string) string {
	t.Helper()
	testkit.Need(t, "openssl")
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", fmt.Sprintf(
		"openssl req -x509 -nodes -subj /CN=test -newkey %s -keyout %s -out %s; cp %[3]s %s",
		newKey, authority.KeyFile, authority.CertFile, authority.CAFile))
	cmd.Dir = t.TempDir()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return cmd.Dir
}

// checkWithOpenSSL sends the port's request through "openssl s_client", which presents the
// certificate in dir.
func (p tlsPort) checkWithOpenSSL(t *testing.T, dir string, flags ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), soon)
	defer cancel()
	cmd := exec.CommandContext(ctx, "openssl", append([]string{
		"s_client", "-quiet", "-verify_return_error", "-connect", testkit.Loopback(p.port),
		"-CAfile", filepath.Join(dir, authority.CAFile),
		"-cert", filepath.Join(dir, authority.CertFile), "-key", filepath.Join(dir, authority.KeyFile),
	}, flags...)...)
	var stderr strings.Builder
	cmd.Stdin, cmd.Stderr = strings.NewReader(p.request), &stderr
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	line, _ := bufio.NewReader(stdout).ReadString('\n')
	cancel() // with -quiet the client does not exit at the end of its input
	_ = cmd.Wait()
	if got := strings.TrimSpace(line); got != p.reply {
		t.Errorf("%s port, %v: got %q, want %q\n%s", p.name, flags, got, p.reply, &stderr)
	}
}

// OpenSSL clients can connect to every client port with every key type and protocol version.
func TestOpenSSLWithEveryKeyTypeVersionAndPort(t *testing.T) {
	t.Parallel()
	modern := []string{"-tls1_2", "-tls1_3"}
	all := append([]string{"-tls1", "-tls1_1"}, modern...)
	for _, key := range []struct {
		name, newKey string
		versions     []string
	}{
		{"RSA", "rsa:2048", all},
		{"P-256", "ec -pkeyopt ec_paramgen_curve:P-256", all},
		{"P-384", "ec -pkeyopt ec_paramgen_curve:P-384", all},
		{"P-521", "ec -pkeyopt ec_paramgen_curve:P-521", all},
		{"Ed25519", "ed25519", modern}, // Ed25519 requires TLS 1.2 or later
	} {
		t.Run(key.name, func(t *testing.T) {
			t.Parallel()
			if key.name != "P-256" {
				testkit.SkipIfShort(t)
			}
			dir := selfSigned(t, key.newKey)
			ports := openTLSNode(t, dir, "tls-protocols", "TLSv1 TLSv1.1 TLSv1.2 TLSv1.3")
			for _, p := range ports {
				for _, version := range key.versions {
					// OpenSSL needs security level 0 for versions before TLS 1.2.
					p.checkWithOpenSSL(t, dir, version, "-cipher", "DEFAULT:@SECLEVEL=0")
				}
			}
		})
	}
}

// RSA key exchange, which decrypts with the private key, works if it is enabled in tls-ciphers.
func TestOpenSSLWithRSAKeyExchange(t *testing.T) {
	t.Parallel()
	const suite = "AES128-GCM-SHA256"
	dir := selfSigned(t, "rsa:2048")
	for _, p := range openTLSNode(t, dir, "tls-ciphers", suite) {
		p.checkWithOpenSSL(t, dir, "-tls1_2", "-cipher", suite)
	}
}
