// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc/oidctest"

	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/node"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// loggingSite returns a site on a single node, and a function that waits for a text in its log.
func loggingSite(t *testing.T) (s *loginSite, awaitLog func(text string)) {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	must(t, err)
	t.Cleanup(func() { _ = log.Close() })
	s = newLoginSite(t).onNode(t, func(c *node.Config) { c.Logger = slog.New(slog.NewTextHandler(log, nil)) })
	return s, func(text string) {
		eventually(t, "the log has "+text, func() bool {
			all, _ := os.ReadFile(log.Name())
			return strings.Contains(string(all), text)
		})
	}
}

func TestProvidersTokenNeedsNoExtension(t *testing.T) {
	t.Parallel()
	s := newLoginSite(t).onNode(t)
	s.createTopic("t", 1)
	named := s.enroll(byProvider, "shop", time.Hour, useOfT())
	bare := named
	bare.extensions = nil
	expectCode(t, "produce", s.mustLogIn(bare).produce("t", batchOf(noProducer, "x")).ErrorCode, nil)

	other := newLoginSite(t)
	other.issuer = s.issuer
	forged := other.idToken("shop", time.Hour)
	forged.extensions = nil
	s.expectDenied("a token with another signature", forged)

	s.enroll(byProvider, "twin", time.Hour, useOfT())
	s.mustLogIn(named)
	bare.secret = s.idToken("shop", 2*time.Hour).secret
	if text := s.expectDenied("a token that two providers accept", bare); !strings.Contains(text, "provider=TENANT/PROVIDER") {
		t.Errorf("the denial has no remedy: %s", text)
	}
}

func TestTokenWithoutAnAudienceLogsInOnRequest(t *testing.T) {
	t.Parallel()
	s := newLoginSite(t).onNode(t)
	c := s.enroll(byProvider, "shop", time.Hour, useOfT())
	claims := fmt.Sprintf(`{"iss":%q,"client_id":"margay","token_use":"access","sub":"shop","exp":%d}`, s.issuer, c.expires.Unix())
	c.secret = oidctest.SignIDToken(s.ca.PrivateKey, "k", "ES256", claims)
	if text := s.expectDenied("a token without an audience", c); !strings.Contains(text, "--audience-claim") {
		t.Fatalf("the denial has no remedy: %s", text)
	}
	operator.Run(t, s.context, 0, "provider", "update", "shop", "--audience-claim", "client_id")
	operator.Run(t, s.context, 0, "provider", "update", "shop", "--block", "eve")
	open := s.mustLogIn(c)
	operator.Run(t, s.context, 0, "provider", "update", "shop", "--audience-claim", "")
	open.expectClosed()
}

func TestKeyLandsInTheOnlyTenantOfItsGrants(t *testing.T) {
	t.Parallel()
	s := newLoginSite(t).onNode(t)
	operator.Run(t, s.context, 0, "stream", "create", "acme/prod/t")
	elsewhere := token.Grant{Actions: []token.Action{token.Publish}, Resource: "acme/prod/t"}
	for _, way := range []string{byToken, byProvider, byCertificate} {
		open := s.mustLogIn(s.enroll(way, way, time.Hour, elsewhere))
		expectCode(t, way, open.produce("t", batchOf(noProducer, "x")).ErrorCode, nil)
	}
	file := filepath.Join(t.TempDir(), "app.yaml")
	operator.Run(t, s.context, 0, "key", "create", "app", "--grant", "publish:acme/prod/t", "--context-out", file,
		"--subject", "CN=app", "--subject-namespace", "prod")
	saved, err := control.LoadContext(file)
	if must(t, err); saved.Tenant != "acme" || saved.Namespace != "prod" {
		t.Errorf("the context is for %s/%s", saved.Tenant, saved.Namespace)
	}
}

func TestSubjectMatchesInOneOrder(t *testing.T) {
	t.Parallel()
	s, awaitLog := loggingSite(t)
	s.newKey("shop", useOfT())
	setSubject := func(subject string) {
		_, err := s.control.Tenancy().UpdateKey(within(t), "default", "shop", control.KeyUpdate{Subject: &subject})
		must(t, err)
	}
	shop := credential{cert: issue(t, certificateOf("shop", time.Hour), s.ca)}
	reversed := credential{cert: issue(t, x509.Certificate{NotAfter: time.Now().Add(time.Hour), Subject: pkix.Name{
		ExtraNames: []pkix.AttributeTypeAndValue{
			{Type: asn1.ObjectIdentifier{2, 5, 4, 3}, Value: "shop"},
			{Type: asn1.ObjectIdentifier{2, 5, 4, 10}, Value: "Acme"},
		},
	}}, s.ca)}

	setSubject("subject=O = Acme, CN = shop")
	s.mustLogIn(shop)
	s.expectDenied("another order", reversed)

	setSubject("O=Acme,CN=shop") // the reverse order
	s.mustLogIn(reversed)
	s.expectDenied("another order", shop)
	awaitLog("has it in reverse order, as O=Acme,CN=shop")
}

func TestCertificateWithoutASubjectLogsInByItsAltName(t *testing.T) {
	t.Parallel()
	s, awaitLog := loggingSite(t)
	present := func(subject string, names ...string) credential {
		template := x509.Certificate{Subject: pkix.Name{CommonName: subject}, DNSNames: names, NotAfter: time.Now().Add(time.Hour)}
		return credential{cert: issue(t, template, s.ca)}
	}
	operator.Run(t, s.context, 0, "key", "create", "shop", "--grant", "publish:t", "--subject", "DNS:shop.acme")
	s.mustLogIn(present("", "shop.acme", "www.acme"))
	s.expectDenied("a later name", present("", "www.acme", "shop.acme"))
	s.expectDenied("a certificate with a subject", present("eve", "shop.acme"))
	s.expectDenied("a subject that imitates the name", present("DNS:shop.acme"))
	s.expectDenied("a certificate without any name", present(""))
	awaitLog("the certificate has no subject")
}

func TestStatusWarnsOfKeysThatExpireSoon(t *testing.T) {
	simulate(t, testStatusWarnsOfKeysThatExpireSoon)
}

func testStatusWarnsOfKeysThatExpireSoon(t *testing.T) {
	const day = 24 * time.Hour
	s := startNode(t, local.KafkaTLS)
	create := func(name string, life time.Duration) {
		_, err := s.control.Tenancy().Keys("default").Create(within(t), control.APIKeySpec{Name: name, ExpiresIn: new(control.Duration(life))})
		must(t, err)
	}
	expectWarnings := func(prefixes ...string) {
		t.Helper()
		status, err := s.control.Status(within(t))
		if must(t, err); status.Verdict != control.Healthy || len(status.Warnings) != len(prefixes) {
			t.Fatalf("the node is %s, with the warnings %+v; want %q", status.Verdict, status.Warnings, prefixes)
		}
		for i, w := range status.Warnings {
			if w.Name != "key_expiry" || !strings.HasPrefix(w.Reason, prefixes[i]) {
				t.Errorf("got %+v, want %q", w, prefixes[i])
			}
		}
	}
	create("lasting", 0)
	create("later", 15*day)
	create("expired", time.Nanosecond)
	expectWarnings()
	create("soon", 13*day)
	expectWarnings("key default/soon expires at 20")
	for i := 6; i > 0; i-- {
		create(fmt.Sprint("d", i), time.Duration(i)*day)
	}
	expectWarnings("key default/d1 ", "key default/d2 ", "key default/d3 ", "key default/d4 ", "key default/d5 ", "7 keys in all expire within 14d")
}
