// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/node"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func useOfT() token.Grant { return grant("t", token.Publish, token.Subscribe) }

func TestEachLoginEndsWithItsGrant(t *testing.T) {
	t.Parallel()
	site, other := newLoginSite(t).onNode(t), newLoginSite(t).onNode(t)
	other.issuer = site.issuer // only the signature differs
	site.createTopic("t", 1)
	site.createTopic("secret", 1)
	for _, way := range allWays() {
		t.Run(way, func(t *testing.T) {
			s := site.in(t)
			c := s.enroll(way, way, time.Hour, useOfT(), grant("new-*", token.Manage))
			s.expectDenied("a foreign credential", other.in(t).enroll(way, way, time.Hour, useOfT()))
			open := s.mustLogIn(c)
			expectCode(t, "produce", open.produce("t", batchOf(noProducer, "x")).ErrorCode, nil)
			expectCode(t, "fetch without a grant", open.fetch("secret", 0, 0).ErrorCode, kerr.TopicAuthorizationFailed)
			expectCode(t, "create", open.call(7, createRequest("new-"+way, 1)).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode, nil)

			narrowed := control.RoleSpec{Name: way, Grants: []token.Grant{grant("t", token.Subscribe)}}
			_, err := s.control.Tenancy().Roles("default").Replace(within(t), way, 0, narrowed)
			must(t, err)
			if way == byToken { // which is revoked as a whole
				open.expectClosed()
			} else {
				expectCode(t, "lost grant, while connected", open.produce("t", batchOf(noProducer, "x")).ErrorCode, kerr.TopicAuthorizationFailed)
				expectCode(t, "lost grant", s.mustLogIn(c).produce("t", batchOf(noProducer, "x")).ErrorCode, kerr.TopicAuthorizationFailed)
			}

			c = s.enroll(way, way+"-revoked", time.Hour, useOfT())
			open = s.mustLogIn(c)
			must(t, s.revoke(way, way+"-revoked"))
			open.expectClosed()
			s.expectDenied("a revoked credential", c)
		})
	}
}

// briefly calls try with longer and longer lifetimes, until the machine has been quick enough for one.
func briefly(t *testing.T, try func(life time.Duration) error) {
	t.Helper()
	for life := 2 * time.Second; ; life *= 2 {
		err := try(life)
		if err == nil || life > patience/4 {
			must(t, err)
			return
		}
	}
}

func TestEachLoginEndsWithItsExpiryUnlessRenewed(t *testing.T) {
	t.Parallel()
	s := newLoginSite(t).onNode(t)
	s.enroll(byCertificate, "lasting", time.Hour, useOfT())
	next := s.enroll(byProvider, "renewed", time.Hour, useOfT())
	var renewed *socket
	briefly(t, func(life time.Duration) (err error) {
		if renewed, err = s.tryLogin(s.idToken("renewed", life)); err != nil {
			return err
		}
		session, err := renewed.authenticate(next)
		if err == nil && (session < 30*time.Minute || session > time.Hour) {
			t.Errorf("a token for an hour has a session of %v", session)
		}
		return err
	})

	const ownExpiry = "certificate of a lasting key"
	open, credentials := map[string]*socket{}, map[string]credential{}
	for _, way := range append(allWays(), ownExpiry) {
		briefly(t, func(life time.Duration) (err error) {
			if way == ownExpiry {
				credentials[way] = credential{cert: issue(t, certificateOf("lasting", life), s.ca)}
			} else {
				credentials[way] = s.enroll(way, fmt.Sprint(way, "-", life), life, useOfT())
			}
			open[way], err = s.tryLogin(credentials[way])
			return err
		})
	}
	for way, c := range credentials {
		if c.mechanism == "OAUTHBEARER" { // it stays open for the next token, until another request arrives
			eventually(t, way+" has expired", func() bool {
				_, err := open[way].tryCall(&kmsg.MetadataRequest{Version: 1})
				return err != nil
			})
		}
		open[way].expectClosed()
		s.expectDenied("an expired "+way, c)
	}

	renewed.call(1, &kmsg.MetadataRequest{})
	_, err := renewed.authenticate(s.enroll(byToken, "another", time.Hour, useOfT()))
	if err == nil || errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("a renewal as another user: got %v, want a disconnect", err)
	}
}

func TestEachLoginWorksWhileTheControlPlaneIsDown(t *testing.T) {
	t.Parallel()
	s, c := newLoginSite(t).onCluster(t, local.Embedded, 1)
	valid, revoked := map[string]credential{}, map[string]credential{}
	for _, way := range allWays() {
		valid[way] = s.enroll(way, way, time.Hour, useOfT())
		revoked[way] = s.enroll(way, way+"-revoked", time.Hour, useOfT())
		s.mustLogIn(revoked[way])
		must(t, s.revoke(way, way+"-revoked"))
	}
	s.newKey("last", useOfT())
	eventually(t, "the broker has saved the keys", func() bool {
		saved, _ := os.ReadFile(filepath.Join(c.Process(c.Brokers()[0]).Data, "keys.snapshot"))
		return strings.Contains(string(saved), `"name":"last"`)
	})
	c.Create(control.PresetStream, control.LogSpec{Name: "t"})
	awaitSavedCatalog(t, c, `"Name":"t"`)
	c.Kill(c.ControlPlanes()...)
	c.Kill(c.Brokers()...)
	c.Start(c.Brokers()...)

	open := map[string]*socket{}
	for _, way := range allWays() {
		open[way] = s.mustLogIn(valid[way])
		expectCode(t, way, open[way].fetch("secret", 0, 0).ErrorCode, kerr.TopicAuthorizationFailed)
		if _, err := s.tryLogin(revoked[way]); err == nil {
			t.Errorf("a revoked %s has logged in", way)
		}
	}
	s.mustLogIn(credential{mechanism: "PLAIN", user: defaultUser, secret: valid[bySCRAM256].secret})
	s.mustLogIn(credential{mechanism: "OAUTHBEARER", secret: valid[byProvider].secret}) // its issuer selects the provider
	c.Start(c.ControlPlanes()...)
	for way, conn := range open {
		conn.call(1, &kmsg.MetadataRequest{})
		eventually(t, way+" is revoked", func() bool { return s.revoke(way, way) == nil })
		conn.expectClosed()
	}
}

func TestExistingKeyGainsAndLosesLogins(t *testing.T) {
	t.Parallel()
	s := newLoginSite(t).onNode(t)
	update := func(name string, u control.KeyUpdate, want error) {
		t.Helper()
		if _, err := s.control.Tenancy().UpdateKey(within(t), "default", name, u); !errors.Is(err, want) {
			t.Fatalf("update %s: got %v, want %v", name, err, want)
		}
	}
	key := s.newKey("app", useOfT())
	password := credential{mechanism: "SCRAM-SHA-256", user: defaultUser + "/app", secret: key}
	certificate := credential{cert: issue(t, certificateOf("app", time.Hour), s.ca)}
	plain := credential{mechanism: "PLAIN", user: defaultUser, secret: key}
	s.expectDenied("a key without verifiers", password)
	s.expectDenied("an unknown subject", certificate)
	s.mustLogIn(s.enroll(byProvider, "sso", time.Hour, useOfT()))
	update("app", control.KeyUpdate{SCRAM: new(true), Secret: s.newKey("other")}, code.BadRequest)
	update("app", control.KeyUpdate{Subject: new("CN=app"), SubjectNamespace: "missing"}, code.BadRequest)
	update("missing", control.KeyUpdate{Subject: new("CN=app")}, code.NotFound)
	update("app", control.KeyUpdate{SCRAM: new(false), Subject: new("")}, nil)

	both := control.KeyUpdate{SCRAM: new(true), Secret: key, Subject: new("CN=app,O=Acme")}
	update("app", both, nil)
	update("other", control.KeyUpdate{Subject: both.Subject}, code.Conflict)
	withPassword, withPlain, withCertificate := s.mustLogIn(password), s.mustLogIn(plain), s.dialPresenting(certificate)
	s.createTopic("t", 1)
	expectCode(t, "large first request", withCertificate.produce("t", batchOf(noProducer, strings.Repeat("x", 100_000))).ErrorCode, nil)
	update("app", both, nil)
	withPassword.call(1, &kmsg.MetadataRequest{})

	operator.Run(t, s.context, 0, "key", "update", "app", "--scram=false")
	withPassword.expectClosed()
	s.expectDenied("removed verifiers", password)
	withCertificate.call(1, &kmsg.MetadataRequest{})
	idle := s.dialPresenting(certificate)
	idle.call(0, &kmsg.ApiVersionsRequest{})
	operator.Run(t, s.context, 0, "key", "update", "app", "--subject", "")
	idle.expectClosed()
	withCertificate.expectClosed()
	s.expectDenied("a removed subject", certificate)
	withPlain.call(1, &kmsg.MetadataRequest{})
	plain.cert = certificate.cert
	s.mustLogIn(plain)
}

func TestOnlyTheLogNamesTheCauseOfAFailedLogin(t *testing.T) {
	t.Parallel()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	must(t, err)
	t.Cleanup(func() { _ = log.Close() })
	s := newLoginSite(t).onNode(t, func(c *node.Config) { c.Logger = slog.New(slog.NewTextHandler(log, nil)) })
	wrong := credential{mechanism: "SCRAM-SHA-512", user: defaultUser + "/app", secret: s.context.APIKey}
	observe := func(cause string) (seen string) {
		seen = s.expectDenied(cause, wrong)
		eventually(t, "the log has "+cause, func() bool {
			text, _ := os.ReadFile(log.Name())
			return strings.Contains(string(text), cause)
		})
		c := s.dial()
		c.call(1, &kmsg.SASLHandshakeRequest{Mechanism: wrong.mechanism})
		r := c.call(1, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("n,,n=" + wrong.user + ",r=x")})
		_, salt, _ := strings.Cut(string(r.(*kmsg.SASLAuthenticateResponse).SASLAuthBytes), ",")
		return seen + salt
	}
	missing := observe("there is no such key")
	s.enroll(bySCRAM512, "app", time.Hour, useOfT())
	if existing := observe("the password is wrong"); existing != missing {
		t.Errorf("the client sees %q for a key that exists, and %q otherwise", existing, missing)
	}
}

func TestNodeCertificateLogsInNoClient(t *testing.T) {
	t.Parallel()
	s := newLoginSite(t)
	template := certificateOf("broker", time.Hour)
	template.IPAddresses = []net.IP{net.IPv4(127, 0, 0, 1)}
	own := issue(t, template, s.ca)
	s.onNode(t, func(c *node.Config) {
		c.TLS.Cert, c.TLS.Key, c.TLS.CA = pemFile(t, own), pemFile(t, own), pemFile(t, s.ca)
	})
	s.mustLogIn(s.enroll(byCertificate, "broker", time.Hour, useOfT()))
	s.expectDenied("the certificate in tls.cert", credential{cert: own})

	template = certificateOf("margay CA of lab", time.Hour)
	template.IsCA, template.BasicConstraintsValid = true, true
	crossSigned := issue(t, template, s.ca)
	member := issue(t, certificateOf("broker", time.Hour), crossSigned)
	chain := &tls.Certificate{Certificate: [][]byte{member.Leaf.Raw, crossSigned.Leaf.Raw}, PrivateKey: member.PrivateKey}
	s.expectDenied("a member's certificate below the clients' CA", credential{cert: chain})
}

func TestLoginsSurviveARestoreUnlessItsTrustIsNew(t *testing.T) {
	t.Parallel()
	s := newLoginSite(t).onNode(t)
	password, certificate := s.enroll(bySCRAM256, "a", time.Hour, useOfT()), s.enroll(byCertificate, "b", time.Hour, useOfT())
	backup := filepath.Join(t.TempDir(), "backup")
	operator.Run(t, s.context, 0, "backup", backup)

	var stored strings.Builder
	must(t, filepath.WalkDir(backup, func(path string, _ fs.DirEntry, err error) error {
		text, _ := os.ReadFile(path) // a directory has none
		stored.Write(text)
		return err
	}))
	hash := sha256.Sum256([]byte(password.secret)) // which HMAC treats like the key itself
	for text, want := range map[string]bool{"CN=b": true, password.secret: false, base64.StdEncoding.EncodeToString(hash[:]): false} {
		if strings.Contains(stored.String(), text) != want {
			t.Errorf("the backup contains %s: %v", text, !want)
		}
	}

	restore := func(flags ...string) {
		s.node.Stop()
		must(t, os.RemoveAll(s.node.Dir()))
		operator.Run(t, s.context, 0, append([]string{"restore", backup, "--data", s.node.Dir()}, flags...)...)
		s.node.StartAgain()
		s.context = s.node.Context()
	}
	restore()
	s.mustLogIn(password)
	s.mustLogIn(certificate)
	restore("--new-trust")
	s.expectDenied("a verifier of the old trust", password)
	s.expectDenied("a subject of the old trust", certificate)
}
