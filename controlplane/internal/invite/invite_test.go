// SPDX-License-Identifier: Apache-2.0

package invite

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/boltdb"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type rig struct {
	*Service
	t     *testing.T
	certs string
	now   time.Time

	formats control.FormatRange // what a joining node announces
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, certs: t.TempDir(), now: time.Now(), formats: control.SupportedFormats(0)}
	_, err := identity.CreateCA(r.certs, "test")
	must(t, err)
	s, err := boltdb.Open(filepath.Join(t.TempDir(), "catalog.db"), 0, store.Options{})
	must(t, err)
	t.Cleanup(func() { s.Close() })
	r.Service = &Service{
		Store: s, Wall: func() time.Time { return r.now }, Silent: func(*store.State, string) bool { return true },
		Authority: func() ([]byte, error) { return identity.ReadAuthority(r.certs) },
		Needing:   func(*store.State, string) string { return "" },
	}
	must(t, s.Transact(t.Context(), func(tx *store.Tx) error {
		tx.RaiseFormat(control.FormatMinimum, 0)
		tx.PutMember("a", store.Member{ID: "first", Address: "a.example:7423"})
		return nil
	}))
	return r
}

func (r *rig) invite(count int) Token {
	i, err := r.Create(r.t.Context(), control.InvitationRequest{Count: count})
	must(r.t, err)
	t, err := Parse(i.Token[:30] + "\r\n  " + i.Token[30:])
	must(r.t, err)
	return t
}

func (r *rig) redeem(t Token, id, name, host string) (Welcome, error) {
	return r.Redeem(r.t.Context(), Request{Secret: t.secret[:], ID: id, Name: name, Address: host + ":7423", Formats: r.formats})
}

func (r *rig) refuses(cause string, t Token, id, name, host string) {
	r.t.Helper()
	if w, err := r.redeem(t, id, name, host); err == nil || !IsRefusal(err) || !strings.Contains(err.Error(), cause) || !reflect.DeepEqual(w, Welcome{}) {
		r.t.Errorf("want %q, got %v", cause, err)
	}
}

func (r *rig) admits(want string, t Token, id, name, host string) {
	r.t.Helper()
	if w, err := r.redeem(t, id, name, host); err != nil || w.Name != want {
		r.t.Fatalf("want %s, got %q: %v", want, w.Name, err)
	}
}

// register makes a member's broker run.
func (r *rig) register(name, start string) {
	must(r.t, r.Store.SetNode(r.t.Context(), brokerapi.Node{ID: name, Incarnation: brokerapi.Incarnation{StartID: start}}))
}

func TestInterruptedJoinRepeatsButAWipedNodeNeedsANewInvitation(t *testing.T) {
	r := newRig(t)
	once := r.invite(1)
	r.admits("node-id1", once, "id1", "", "b.example")
	r.admits("node-id1", once, "id1", "", "b.example")
	r.admits("node-id1", once, "id2", "", "b.example")
	r.refuses("used up", once, "id3", "", "c.example")
	r.register("node-id1", "run1")
	r.refuses("used up", once, "id3", "", "b.example")

	many := r.invite(5)
	r.refuses("has already run", many, "id2", "", "b.example")
	r.refuses("address of node node-id1", many, "id3", "b", "b.example")
	r.refuses("another node is named a", many, "id3", "a", "c.example")
	r.refuses("cannot reach each other", many, "id3", "", "127.0.0.1")
	r.refuses("not HOST:PORT", many, "id3", "", "b:c")
	r.admits("node-id1", many, "id3", "", "b.example")
	r.register("node-id1", "run2")
	r.refuses("has already admitted", many, "id4", "", "b.example")
}

func TestReleaseThatCannotServeTheFormatIsNotAdmitted(t *testing.T) {
	r := newRig(t)
	r.formats = control.FormatRange{Min: control.FormatBase, Max: 8}
	once := r.invite(1)
	r.refuses("supports up to 8: upgrade it", once, "id1", "", "b.example")
	_, err := r.Redeem(t.Context(), Request{Secret: once.secret[:], ID: "id2", Address: "c.example:7423", Formats: control.SupportedFormats(0)})
	must(t, err)
}

func TestRefusalOfALaterReleaseHasItsSubcode(t *testing.T) {
	r := newRig(t)
	r.formats = control.FormatRange{Min: control.NewestFormat() + 1, Max: control.NewestFormat() + 1}
	secret := r.invite(1).secret
	_, err := r.Redeem(t.Context(), Request{Secret: secret[:], ID: "id1", Address: "b.example:7423", Formats: r.formats})
	if err == nil || code.From(err).Details.Subcode != code.EarlierFormat {
		t.Errorf("got %v, want the subcode %v", err, code.EarlierFormat)
	}
}

func TestRunningMemberIsNotReplaced(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.register("a", "run1")
	r.Silent = func(*store.State, string) bool { return false }
	r.refuses("is running at that address", r.invite(1), "id1", "", "a.example")
}

func TestMemberWhoseCopiesAreNeededIsNotReplaced(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	first, second := r.invite(1), r.invite(1)
	r.Needing = func(*store.State, string) string { return "orders shard 0" }
	r.admits("b", first, "id1", "b", "b.example")
	r.admits("b", first, "id2", "b", "b.example") // it has not run
	r.register("b", "run1")
	r.refuses("used up: node b has this address, so mount", first, "id3", "", "b.example")
	r.refuses("last copy of orders shard 0", second, "id3", "", "b.example")
	r.Needing = func(*store.State, string) string { return "" }
	r.admits("b", second, "id3", "", "b.example")
}

func TestEndedInvitationAdmitsNobody(t *testing.T) {
	r := newRig(t)
	before, err := r.Store.Export(t.Context())
	must(t, err)
	revoked, expired := r.invite(1), r.invite(1)
	r.admits("b", revoked, "id1", "b", "b.example")
	must(t, r.Revoke(t.Context(), idOf(revoked.secret[:])))
	r.refuses("was revoked", revoked, "id1", "b", "b.example") // not even to repeat its join
	r.now = r.now.Add(time.Hour)
	r.refuses("expired", expired, "id2", "c", "c.example")
	r.refuses("does not know", Token{}, "id2", "a", "c.example")
	if _, err := r.Redeem(t.Context(), Request{ID: "id2", Address: "c.example:1", Formats: r.formats}); !IsRefusal(err) {
		t.Errorf("no secret: %v", err)
	}
	export, err := r.Store.Export(t.Context())
	must(t, err)
	if len(export.Rows) != len(before.Rows)+1 { // the event
		t.Errorf("a backup has %v, and had %v before the invitations", export.Rows, before.Rows)
	}
}

func TestInvitationEndsWithItsCreatorsKey(t *testing.T) {
	r := newRig(t)
	createAs := func(subject string) Token {
		ctx := store.WithIntent(t.Context(), &store.Intent{Entry: control.AuditEntry{Subject: subject}})
		i, err := r.Create(ctx, control.InvitationRequest{})
		must(t, err)
		token, err := Parse(i.Token)
		must(t, err)
		return token
	}
	stolen, other := createAs("key/stolen"), createAs("key/other")
	must(t, r.Store.Transact(t.Context(), func(tx *store.Tx) error {
		tx.Revoke("key/stolen")
		return nil
	}))
	r.refuses("was revoked", stolen, "id1", "b", "b.example")
	r.admits("b", other, "id1", "b", "b.example")
}

func TestConcurrentJoinsDoNotExceedTheCount(t *testing.T) {
	r := newRig(t)
	token := r.invite(2)
	var admitted atomic.Int32
	var joining sync.WaitGroup
	for i := range 8 {
		joining.Go(func() {
			if _, err := r.redeem(token, fmt.Sprint("id", i), "", fmt.Sprint("host", i)); err == nil {
				admitted.Add(1)
			}
		})
	}
	if joining.Wait(); admitted.Load() != 2 {
		t.Fatalf("admitted %d", admitted.Load())
	}
}

func TestSecretIsSentOnlyToAMemberUnderTheCA(t *testing.T) {
	ours, theirs := newRig(t), newRig(t)
	load := func(r *rig, name string, member bool) tls.Certificate {
		if member {
			_, err := identity.RenewMember(r.certs, name, "id", nil, time.Now())
			must(t, err)
		} else {
			must(t, identity.IssueNode(r.certs, name))
		}
		c, err := tls.LoadX509KeyPair(filepath.Join(r.certs, name+".crt"), filepath.Join(r.certs, name+".key"))
		must(t, err)
		return c
	}
	genuine := load(ours, "genuine", true)
	withOurCA := func(c tls.Certificate) tls.Certificate {
		c.Certificate = [][]byte{c.Certificate[0], genuine.Certificate[1]}
		return c
	}
	for name, cert := range map[string]tls.Certificate{
		"genuine": genuine, "another cluster": load(theirs, "x", true),
		"another cluster with our CA appended": withOurCA(load(theirs, "y", true)), "not a member": withOurCA(load(ours, "z", false)),
	} {
		var received atomic.Bool
		web := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			received.Store(true)
			io.WriteString(w, "{}")
		}))
		web.TLS, web.Config.ErrorLog = &tls.Config{Certificates: []tls.Certificate{cert}}, log.New(io.Discard, "", 0)
		web.StartTLS()
		token := ours.invite(1)
		token.addresses = []string{web.Listener.Addr().String()}
		_, err := Join(context.Background(), nil, token, func(string) Request { return Request{} })
		web.Close()
		if want := name == "genuine"; received.Load() != want || errors.Is(err, errFingerprint) == want {
			t.Errorf("%s: received the secret: %v; error: %v", name, received.Load(), err)
		}
	}
}

func TestJoinEndsAtOnceIfMostMembersHaveAnotherCA(t *testing.T) {
	rotated := httptest.NewUnstartedServer(http.NotFoundHandler())
	rotated.Config.ErrorLog = log.New(io.Discard, "", 0)
	rotated.StartTLS()
	defer rotated.Close()
	const removed = "removed.example:7423"
	token := newRig(t).invite(1)
	token.addresses = []string{rotated.Listener.Addr().String(), removed, rotated.Listener.Addr().String()}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	rounds := 0
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		if address != removed {
			return new(net.Dialer).DialContext(ctx, network, address)
		}
		if rounds++; rounds > 1 {
			cancel()
		}
		return nil, errors.New("connection refused")
	}
	_, err := Join(ctx, dial, token, func(string) Request { return Request{} })
	if rounds != 1 || !strings.Contains(fmt.Sprint(err), "margay node invite") {
		t.Errorf("after %d rounds: %v", rounds, err)
	}
}

func FuzzParse(f *testing.F) {
	valid := Token{secret: [secretBytes]byte{1}, addresses: []string{"a.example:7423", "[2001:db8::1]:1"}}.text()
	for _, seed := range []string{valid, valid[:len(valid)-1], "", control.InvitationPrefix, Token{addresses: []string{"\x1b:1"}}.text()} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		token, err := Parse(text)
		if err != nil {
			if text == valid {
				t.Fatal(err)
			}
			return
		}
		if again, err := Parse(token.text()); err != nil || !reflect.DeepEqual(again, token) {
			t.Fatalf("the token changes when it is written: %v", err)
		}
		if printed := fmt.Sprintf("%v%+v%#v", token, &token, token); printed != strings.Repeat(token.String(), 3) {
			t.Fatalf("printing shows %s", printed)
		}
	})
}
