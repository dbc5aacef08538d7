// SPDX-License-Identifier: Apache-2.0

package rotation_test

import (
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/rotation"
	"margay.dev/controlplane/internal/trust"
	"margay.dev/wire/await"
)

// newMember returns a certificate for an id, with a key and a CA that no other has.
func newMember(t *testing.T, id string) (*identity.Node, string) {
	dir := t.TempDir()
	if _, err := identity.CreateCA(dir, ""); err != nil {
		t.Fatal(err)
	}
	if _, err := identity.RenewMember(dir, id, id, nil, time.Now()); err != nil {
		t.Fatal(err)
	}
	node, err := identity.LoadNode(dir, id)
	if err != nil {
		t.Fatal(err)
	}
	key, err := identity.ReadMemberKey(dir, id)
	if err != nil {
		t.Fatal(err)
	}
	return node, key.Public()
}

func TestFetchNeedsTheListedKeysOnBothSides(t *testing.T) {
	server, serverKey := newMember(t, "server")
	away, awayKey := newMember(t, "away")
	stolen, stolenKey := newMember(t, "stolen")
	falseServer, _ := newMember(t, "server")
	falseAway, _ := newMember(t, "away")
	unknown, _ := newMember(t, "unknown")
	step := trust.Authority{Step: 7, Members: map[string]string{"server": serverKey, "away": awayKey}}
	// This is from before the removal. One member has no key, with which Admit would accept any unknown id.
	stale := trust.Roll{Members: map[string]trust.Member{
		"server": {Key: serverKey}, "away": {Key: awayKey}, "stolen": {Key: stolenKey}, "keyless": {},
	}}
	later := trust.Roll{Members: stale.Members, Removed: map[string]bool{"away": true}}
	for name, c := range map[string]struct {
		caller, server *identity.Node
		serversRoll    trust.Roll
		passes         bool
	}{
		"two members": {away, server, stale, true},
		"a caller that was removed before a step": {stolen, server, stale, false},
		"a caller that was removed after it":      {away, server, later, false},
		"a caller with another key":               {falseAway, server, stale, false},
		"a server with another key":               {away, falseServer, stale, false},
		"an unknown server":                       {away, unknown, stale, false},
	} {
		web := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			rotation.Serve(w, r, step, c.serversRoll, "server")
		}))
		web.TLS = c.server.ServerTLS()
		web.TLS.ClientAuth = tls.RequireAnyClientCert
		web.StartTLS()
		raw, err := new(net.Dialer).DialContext(await.Within(t), "tcp", web.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		got, err := rotation.Fetch(await.Within(t), raw, c.caller.ClientTLS(""), stale)
		if (err == nil) != c.passes || (got.Step == step.Step) != c.passes {
			t.Errorf("%s: step %d, error %v", name, got.Step, err)
		}
		web.Close()
	}
}
