// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc/oidctest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/cluster/margaytest"
	"margay.dev/node"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const allMechanisms = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER"

// The ways to log in, other than PLAIN.
const (
	bySCRAM256    = "scram-256"
	bySCRAM512    = "scram-512"
	byToken       = "token"
	byProvider    = "provider"
	byCertificate = "certificate"
)

func allWays() []string { return []string{bySCRAM256, bySCRAM512, byToken, byProvider, byCertificate} }

// credential is what one client logs in with.
type credential struct {
	mechanism  string // empty for a certificate
	user       string
	secret     string // the password or the token
	extensions map[string]string
	cert       *tls.Certificate
	expires    time.Time
}

func (c credential) sasl() sasl.Mechanism {
	switch c.mechanism {
	case "PLAIN":
		return plain.Auth{User: c.user, Pass: c.secret}.AsMechanism()
	case "SCRAM-SHA-256":
		return scram.Auth{User: c.user, Pass: c.secret}.AsSha256Mechanism()
	case "SCRAM-SHA-512":
		return scram.Auth{User: c.user, Pass: c.secret}.AsSha512Mechanism()
	}
	return oauth.Auth{Token: c.secret, Extensions: c.extensions}.AsMechanism()
}

// issue signs a certificate. Without a parent, it creates a CA.
func issue(tb testing.TB, template x509.Certificate, parent *tls.Certificate) *tls.Certificate {
	tb.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(tb, err)
	template.NotBefore = time.Now().Add(-time.Hour)
	if parent == nil {
		template.IsCA, template.BasicConstraintsValid, template.KeyUsage = true, true, x509.KeyUsageCertSign
		parent = &tls.Certificate{Leaf: &template, PrivateKey: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, &template, parent.Leaf, key.Public(), parent.PrivateKey)
	must(tb, err)
	leaf, err := x509.ParseCertificate(der)
	must(tb, err)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}

func certificateOf(name string, life time.Duration) x509.Certificate {
	return x509.Certificate{Subject: pkix.Name{CommonName: name, Organization: []string{"Acme"}}, NotAfter: time.Now().Add(life)}
}

// pemFile saves a certificate, and its key unless it is a CA.
func pemFile(tb testing.TB, c *tls.Certificate) string {
	tb.Helper()
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Leaf.Raw})
	if !c.Leaf.IsCA {
		key, err := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
		must(tb, err)
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	}
	path := filepath.Join(tb.TempDir(), "cert.pem")
	must(tb, os.WriteFile(path, text, 0o600))
	return path
}

// loginSite is a server that offers every login, with a CA for clients and an OpenID Connect issuer.
type loginSite struct {
	*server
	ca     *tls.Certificate // its key also signs ID tokens
	issuer string
}

func newLoginSite(t *testing.T) *loginSite {
	s := &loginSite{ca: issue(t, certificateOf("clients", 24*time.Hour), nil)}
	provider := &oidctest.Server{
		PublicKeys: []oidctest.PublicKey{{PublicKey: s.ca.Leaf.PublicKey, KeyID: "k", Algorithm: "ES256"}},
		Algorithms: []string{"ES256"},
	}
	mux := http.NewServeMux()
	mux.Handle("/", provider)
	mux.HandleFunc("/token", func(w http.ResponseWriter, r *http.Request) { // the client's secret is its token
		_, secret, _ := r.BasicAuth()
		json.NewEncoder(w).Encode(map[string]string{"access_token": secret})
	})
	web := httptest.NewUnstartedServer(mux)
	s.issuer = "http://" + web.Listener.Addr().String()
	provider.SetIssuer(s.issuer)
	web.Start()
	t.Cleanup(web.Close)
	return s
}

func (s *loginSite) onNode(t *testing.T, opts ...margaytest.Option) *loginSite {
	s.server = startNode(t, local.KafkaTLS, append(opts, func(c *node.Config) {
		c.Kafka.Mechanisms, c.Kafka.ClientCA = allMechanisms, pemFile(t, s.ca)
	})...)
	return s
}

func (s *loginSite) onCluster(t *testing.T, store string, brokers int) (*loginSite, *cluster.Cluster) {
	c := cluster.Start(t, cluster.Config{Kafka: local.KafkaTLS, Store: store, Brokers: brokers, RebalanceAfter: "off", Settings: []string{
		"shutdown.grace=30s", "kafka.initial_rebalance_delay=0s", "kafka.mechanisms=" + allMechanisms, "kafka.client_ca=" + pemFile(t, s.ca),
	}})
	s.server = &server{tb: t, seeds: c.KafkaBrokers(), secure: true, context: c.Context(), control: c.Control(), connect: c.Connect}
	return s, c
}

// in returns the site for a subtest.
func (s *loginSite) in(t *testing.T) *loginSite {
	own := *s.server
	own.tb = t
	return &loginSite{&own, s.ca, s.issuer}
}

// enroll creates a role with the grants, and a key or a provider with that role. All have the given name.
func (s *loginSite) enroll(way, name string, life time.Duration, grants ...token.Grant) credential {
	s.tb.Helper()
	ctx, tenancy := within(s.tb), s.control.Tenancy()
	_, err := tenancy.Roles("default").Create(ctx, control.RoleSpec{Name: name, Grants: grants})
	must(s.tb, err)
	if way == byProvider {
		_, err := tenancy.Providers("default").Create(ctx, control.ProviderSpec{
			Name: name, Issuer: s.issuer, Audience: "margay", Mappings: []control.RoleMapping{{Claim: "sub", Value: name, Role: name}},
		})
		must(s.tb, err)
		return s.idToken(name, life)
	}
	spec := control.APIKeySpec{
		Name: name, Roles: []string{name}, ExpiresIn: new(control.Duration(life)),
		SCRAM: way == bySCRAM256 || way == bySCRAM512,
	}
	if way == byCertificate {
		spec.Subject = "CN=" + name + ", O=Acme"
	}
	key, err := tenancy.Keys("default").Create(ctx, spec)
	must(s.tb, err)
	c := credential{user: defaultUser + "/" + name, secret: key.Secret, expires: key.ExpiresAt}
	switch way {
	case bySCRAM256:
		c.mechanism = "SCRAM-SHA-256"
	case bySCRAM512:
		c.mechanism = "SCRAM-SHA-512"
	case byCertificate:
		c.cert = issue(s.tb, certificateOf(name, time.Hour), s.ca)
	case byToken:
		issued, err := s.controlAs(key.Secret).Exchange(ctx)
		if time.Now().Before(c.expires) {
			must(s.tb, err)
		}
		c.mechanism, c.secret = "OAUTHBEARER", issued.Token
	}
	return c
}

func (s *server) controlAs(key string) *control.Client {
	cfg := s.context.Client()
	cfg.APIKey = key
	cfg.Dial = s.dialContext
	c, err := control.NewClient(cfg)
	must(s.tb, err)
	s.tb.Cleanup(c.Close)
	return c
}

func (s *loginSite) idToken(name string, life time.Duration) credential {
	expires := time.Now().Add(life)
	claims := fmt.Sprintf(`{"iss":%q,"aud":"margay","sub":%q,"iat":%d,"exp":%d}`, s.issuer, name, time.Now().Unix(), expires.Unix())
	return credential{
		mechanism: "OAUTHBEARER", secret: oidctest.SignIDToken(s.ca.PrivateKey, "k", "ES256", claims),
		extensions: map[string]string{"provider": "default/" + name}, expires: expires,
	}
}

func (s *loginSite) revoke(way, name string) error {
	if way == byProvider {
		return s.control.Tenancy().Providers("default").Delete(within(s.tb), name, 0)
	}
	return s.control.Tenancy().Keys("default").Delete(within(s.tb), name, 0)
}

func (s *server) tlsAs(c credential) *tls.Config {
	cfg := s.tls()
	if c.cert != nil { // sent even if the broker asks for another CA's
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.cert, nil }
	}
	return cfg
}

func (s *server) dialPresenting(c credential) *socket {
	s.tb.Helper()
	raw, err := new(net.Dialer).DialContext(within(s.tb), "tcp", s.seeds[0])
	must(s.tb, err)
	s.tb.Cleanup(func() { _ = raw.Close() })
	return &socket{s.tb, tls.Client(raw, s.tlsAs(c))}
}

// tryLogin connects to the first broker, logs in and sends one request.
func (s *server) tryLogin(c credential) (*socket, error) {
	s.tb.Helper()
	conn := s.dialPresenting(c)
	if c.mechanism != "" {
		if _, err := conn.authenticate(c); err != nil {
			return nil, err
		}
	}
	_, err := conn.tryCall(&kmsg.MetadataRequest{Version: 1})
	return conn, err
}

func (s *server) mustLogIn(c credential) *socket {
	s.tb.Helper()
	conn, err := s.tryLogin(c)
	must(s.tb, err)
	return conn
}

// expectDenied requires Kafka's error for SASL, and a disconnect for a certificate. It returns the error's text.
func (s *server) expectDenied(what string, c credential) string {
	s.tb.Helper()
	_, err := s.tryLogin(c)
	if err == nil || errors.Is(err, os.ErrDeadlineExceeded) || (c.mechanism != "" && !errors.Is(err, kerr.SaslAuthenticationFailed)) {
		s.tb.Fatalf("%s is not denied: %v", what, err)
	}
	return err.Error()
}

// tryCall sends a request whose version is not flexible.
func (c *socket) tryCall(r kmsg.Request) (kmsg.Response, error) {
	c.SetDeadline(time.Now().Add(patience))
	if _, err := c.Write(kmsg.NewRequestFormatter().AppendRequest(nil, r, 7)); err != nil {
		return nil, err
	}
	b, err := c.frame()
	if err != nil {
		return nil, err
	}
	response := r.ResponseKind()
	return response, response.ReadFrom(b[4:])
}

// authenticate runs a SASL exchange, and returns the session's lifetime.
func (c *socket) authenticate(with credential) (lifetime time.Duration, err error) {
	if _, err := c.tryCall(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: with.mechanism}); err != nil {
		return 0, err
	}
	session, message, err := with.sasl().Authenticate(within(c.tb), "")
	for done := false; !done && err == nil; {
		response, failure := c.tryCall(&kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: message})
		if failure != nil {
			return 0, failure
		}
		r := response.(*kmsg.SASLAuthenticateResponse)
		if r.ErrorCode != 0 {
			return 0, fmt.Errorf("%w: %s", kerr.ErrorForCode(r.ErrorCode), *r.ErrorMessage)
		}
		lifetime = time.Duration(r.SessionLifetimeMillis) * time.Millisecond
		done, message, err = session.Challenge(r.SASLAuthBytes)
	}
	return lifetime, err
}
