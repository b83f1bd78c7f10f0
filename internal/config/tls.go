package config

import (
	"cmp"
	"slices"
	"strings"
)

// TLS is how one port uses TLS. The names are those of redis.conf.
type TLS struct {
	Port        int    // 0 for none
	CertFile    string // certificate, with those between it and the CA's, PEM
	KeyFile     string // its private key, PEM
	KeyFilePass string // "" for a key that is not encrypted
	// The same for connections that this node opens; "" for the above.
	ClientCertFile, ClientKeyFile, ClientKeyFilePass string

	CACertFile, CACertDir string // who signs the certificates of others

	AuthClients string // AuthYes, AuthNo or AuthOptional
	Protocols   string // "TLSv1.2 TLSv1.3", "" for both
	Ciphers     string // of TLS 1.2, in the words of OpenSSL; "" for Go's choice
}

// NodesUseTLS reports whether the connections between nodes use TLS.
func (c *Config) NodesUseTLS() bool { return c.TLSReplication || c.TLSCluster }

// SentinelPortTLS is how the Sentinel port uses TLS: as its own directives say, and where they say
// nothing, like the data port.
func (c *Config) SentinelPortTLS() TLS {
	t, data := c.SentinelTLS, &c.TLS
	if t.CertFile == "" && t.KeyFile == "" {
		t.CertFile, t.KeyFile, t.KeyFilePass = data.CertFile, data.KeyFile, data.KeyFilePass
	}
	if t.CACertFile == "" && t.CACertDir == "" {
		t.CACertFile, t.CACertDir = data.CACertFile, data.CACertDir
	}
	t.AuthClients = cmp.Or(t.AuthClients, data.AuthClients)
	t.Protocols, t.Ciphers = cmp.Or(t.Protocols, data.Protocols), cmp.Or(t.Ciphers, data.Ciphers)
	return t
}

// The values of tls-auth-clients.
const (
	AuthYes      = "yes"      // clients need a certificate
	AuthNo       = "no"       // none is asked for
	AuthOptional = "optional" // one that is shown must be valid
)

const groupTLS = "TLS"

// tlsDirectives are those of one port.
func tlsDirectives(port string, of func(c *Config) *TLS) []Directive {
	text := func(field func(t *TLS) *string) kind {
		return texts("text", func(c *Config) *string { return field(of(c)) }, nil)
	}
	path := func(field func(t *TLS) *string) kind {
		return paths(func(c *Config) *string { return field(of(c)) })
	}
	return []Directive{
		{
			Name: "tls-port", Default: "0",
			Short: "Port on which " + port + " serves clients with TLS.",
			Long:  "0 listens on none. It can be open beside the port without TLS, or instead of it.",
			kind:  ports(func(c *Config) *int { return &of(c).Port }),
		},
		{
			Name: "tls-cert-file", Short: "Certificate, PEM.",
			Long: "With the certificates between it and the authority's behind it. The files of this and the following directives are read again when they change; connections stay open.",
			kind: path(func(t *TLS) *string { return &t.CertFile }),
		},
		{Name: "tls-key-file", Short: "Private key of the certificate, PEM.", kind: path(func(t *TLS) *string { return &t.KeyFile })},
		{Name: "tls-key-file-pass", Secret: true, Hidden: true, Short: "Password of the private key.", kind: text(func(t *TLS) *string { return &t.KeyFilePass })},
		{
			Name: "tls-ca-cert-file", Short: "Certificates of the authorities that sign those of clients and nodes, PEM.",
			kind: path(func(t *TLS) *string { return &t.CACertFile }),
		},
		{Name: "tls-ca-cert-dir", Short: "Directory of such certificates.", kind: path(func(t *TLS) *string { return &t.CACertDir })},
		{
			Name: "tls-auth-clients", Default: AuthYes, Short: "Whether clients need a certificate.",
			Long: "With `optional` they need none, but one that they show must be valid.",
			kind: choices(func(c *Config) *string { return &of(c).AuthClients }, AuthYes, AuthNo, AuthOptional),
		},
		{
			Name: "tls-protocols", Short: "Versions of TLS that are accepted.",
			Long: "`TLSv1.2` and `TLSv1.3`, separated by a blank, or one of them. Without it both are.",
			kind: text(func(t *TLS) *string { return &t.Protocols }),
		},
		{
			Name: "tls-ciphers", Short: "Cipher suites of TLS 1.2 that are accepted.",
			Long: "A list in the words of OpenSSL, such as `ECDHE+AESGCM:!SHA`. Suites that Go does not have are ignored. The suites of TLS 1.3 cannot be chosen; all of them are safe.",
			kind: text(func(t *TLS) *string { return &t.Ciphers }),
		},
	}
}

// dialDirectives are about the certificate with which a node connects to others.
var dialDirectives = []Directive{
	{
		Name: "tls-client-cert-file", Short: "Certificate for connections that this node opens.",
		Long: "Without it the one of `tls-cert-file`.",
		kind: paths(func(c *Config) *string { return &c.TLS.ClientCertFile }),
	},
	{Name: "tls-client-key-file", Short: "Private key of that certificate.", kind: paths(func(c *Config) *string { return &c.TLS.ClientKeyFile })},
	{
		Name: "tls-client-key-file-pass", Secret: true, Hidden: true, Short: "Password of that private key.",
		kind: texts("text", func(c *Config) *string { return &c.TLS.ClientKeyFilePass }, nil),
	},
}

// sentinelTLSDirectives are those of the Sentinel port. Those that are not given are as on the data
// port.
func sentinelTLSDirectives() []Directive {
	list := tlsDirectives("the Sentinel port", func(c *Config) *TLS { return &c.SentinelTLS })
	for i := range list {
		d := &list[i]
		if d.Name == "tls-auth-clients" {
			d.Default, d.kind = "", choices(func(c *Config) *string { return &c.SentinelTLS.AuthClients }, "", AuthYes, AuthNo, AuthOptional)
		}
		if d.Name != "tls-port" {
			d.Long = "Without it that of the data port. " + d.Long
		}
		d.Name = "sentinel-" + d.Name
	}
	return list
}

// transportDirectives are all about TLS. Those about files and rules can change at run time.
var transportDirectives = func() []Directive {
	list := slices.Concat(
		tlsDirectives("the data port", func(c *Config) *TLS { return &c.TLS }), dialDirectives, sentinelTLSDirectives(),
	)
	for i := range list {
		list[i].Mutable = !strings.HasSuffix(list[i].Name, "tls-port")
	}
	list = append(list, nodeTLSDirectives...)
	for i := range list {
		list[i].Group = groupTLS
	}
	return list
}()

var nodeTLSDirectives = []Directive{
	{
		Name: "tls-replication", Default: "no",
		Short: "Whether the nodes use TLS among themselves.",
		Long:  "It must be the same on every node: to change it, stop all of them first. Both sides show their certificates, which an authority of `tls-ca-cert-file` or `tls-ca-cert-dir` must have signed. With `replicaof` the data port of the other node is asked with TLS, too.",
		kind:  flags(func(c *Config) *bool { return &c.TLSReplication }),
	},
	{
		Name: "tls-cluster", Default: "no",
		Short: "The same as `tls-replication`.",
		kind:  flags(func(c *Config) *bool { return &c.TLSCluster }),
	},
	{
		Name: "metrics-tls", Default: "no",
		Short: "Whether the metrics port uses TLS.",
		Long:  "It has the certificate of the data port. With `tls-auth-clients yes` /metrics and the status page are only for clients with a certificate; the pages for health checks need none.",
		kind:  flags(func(c *Config) *bool { return &c.MetricsTLS }),
	},
}
