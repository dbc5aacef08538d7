// SPDX-License-Identifier: Apache-2.0

package connect

import (
	"crypto/sha256"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/contexts"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/control"
)

var (
	original = control.ClusterIdentity{Cluster: "c"}
	restored = control.ClusterIdentity{Cluster: "c", RestoredVersion: 7}
	stranger = control.ClusterIdentity{Cluster: "other"}
	down     = control.ClusterIdentity{Cluster: "down"} // for [host.serve]
)

// host is an address at which a node responds. All hosts have the same CA, and accept the same key.
type host struct {
	url, broker, ca string
	id              atomic.Pointer[control.ClusterIdentity]
}

func newHost(t *testing.T, id control.ClusterIdentity) *host {
	h := new(host)
	h.serve(id)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" || r.URL.Path != control.IdentityPath {
			t.Errorf("got %s with the credential %q", r.URL, r.Header.Get("Authorization"))
		}
		switch id := *h.id.Load(); id {
		case down:
			panic(http.ErrAbortHandler)
		default:
			json.NewEncoder(w).Encode(id)
		}
	}))
	t.Cleanup(server.Close)
	h.url, h.broker = server.URL, server.Listener.Addr().String()
	h.ca = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	return h
}

// serve replaces the host's node.
func (h *host) serve(id control.ClusterIdentity) { h.id.Store(&id) }

func addressesOf(hosts ...*host) (instances, brokers []string) {
	for _, h := range hosts {
		instances, brokers = append(instances, h.url), append(brokers, h.broker)
	}
	return instances, brokers
}

func contextOf(key string, hosts ...*host) *control.Context {
	instances, brokers := addressesOf(hosts...)
	return &control.Context{Name: "local", HTTP: strings.Join(instances, ","), Addresses: brokers, CA: hosts[0].ca, APIKey: key}
}

// user runs commands with one configuration directory.
type user struct {
	*Connector
	t     *testing.T
	store contexts.Store
}

func newUser(t *testing.T, saved ...*control.Context) user {
	a := connectorWith(t, command.Globals{}, saved...)
	a.term, a.global.Timeout = terminal.New(output.Streams{Err: io.Discard}), time.Minute
	store, err := contexts.Locate(a.process.Getenv)
	if err != nil {
		t.Fatal(err)
	}
	return user{a, t, store}
}

// target resolves c as a file, or the current context if c is nil.
func (u user) target(c *control.Context) *Target {
	u.t.Helper()
	if c != nil {
		u.global.Context = filepath.Join(u.t.TempDir(), "context.yaml")
		if err := control.SaveContext(u.global.Context, c); err != nil {
			u.t.Fatal(err)
		}
	}
	target, err := u.Target()
	if err != nil {
		u.t.Fatal(err)
	}
	return target
}

// learn acts as a command whose token lists the hosts.
func (u user) learn(c *control.Context, hosts ...*host) {
	instances, brokers := addressesOf(hosts...)
	u.rememberMembers(u.target(c), instances, brokers)
}

// expect checks the control planes that a command would use.
func (u user) expect(when string, c *control.Context, want ...*host) {
	u.t.Helper()
	instances, _ := addressesOf(want...)
	if got := SplitURLs(u.target(c).HTTP); !slices.Equal(got, instances) {
		u.t.Errorf("%s: the context leads to %v, want %v", when, got, instances)
	}
}

// saveUnrecorded saves members without an identity: for a URL, or for the CA alone if url is empty.
func (u user) saveUnrecorded(url string, hosts ...*host) {
	dir, _ := control.ConfigDir(u.process.Getenv)
	file := filepath.Join(dir, "members", fmt.Sprintf("%.16x.yaml", sha256.Sum256([]byte(hosts[0].ca+url))))
	instances, brokers := addressesOf(hosts...)
	if err := control.SaveContext(file, &control.Context{HTTP: strings.Join(instances, ","), Addresses: brokers}); err != nil {
		u.t.Fatal(err)
	}
}

// A copy has its original's CA and keys, so a command that reached the wrong one would succeed.
func TestContextOfACopyGetsNoMembersOfTheOriginal(t *testing.T) {
	for stored, learn := range map[string]func(u user, a, b *host){
		"by identity": func(u user, a, b *host) { u.learn(contextOf("old", a), a, b) },
		"by URL":      func(u user, a, b *host) { u.saveUnrecorded(a.url, a, b) },
		"by CA":       func(u user, a, b *host) { u.saveUnrecorded("", a, b) },
	} {
		t.Run(stored, func(t *testing.T) {
			u, a, b, elsewhere := newUser(t), newHost(t, original), newHost(t, original), newHost(t, down)
			learn(u, a, b)
			a.serve(down)
			u.expect("the original without its first node", contextOf("old", a), a, b)
			u.expect("a stopped copy at another address", contextOf("old", elsewhere), elsewhere)

			a.serve(restored)
			u.expect("a copy at a member's address", contextOf("new", a), a)
			if got := u.target(contextOf("new", a)); got.has(b.broker) {
				t.Errorf("the copy has the brokers %v", got.Addresses)
			}
			b.serve(down)

			u.RecordIdentity(contextOf("new", a), restored) // as the copy does when it starts
			a.serve(down)
			u.expect("a stopped copy at a member's address", contextOf("new", a), a)
		})
	}
}

func TestOldContextOfARemovedNodeKeepsItsMembers(t *testing.T) {
	for id, isOriginal := range map[control.ClusterIdentity]bool{down: true, restored: false} {
		u, own, member := newUser(t), newHost(t, id), newHost(t, original)
		u.target(contextOf("key", own))
		if err := os.Chtimes(u.global.Context, time.Time{}, time.Now().Add(-time.Hour)); err != nil {
			t.Fatal(err)
		}
		u.saveUnrecorded("", member)
		if got := u.target(nil); got.has(member.broker) != isOriginal {
			t.Errorf("with %v at its own address, the file leads to %v", id, got.Addresses)
		}
	}
}

func TestContextFileStaysWithItsClusterWhileThatResponds(t *testing.T) {
	u, a, b := newUser(t), newHost(t, original), newHost(t, original)
	file := contextOf("key", a)
	u.learn(file, a, b)
	b.serve(restored)
	a.serve(down)
	u.expect("a copy at another member's address", file, a)
	b.serve(original)
	a.serve(restored)
	if got := u.target(file); !strings.Contains(got.HTTP, b.url) {
		t.Errorf("while the original runs, the context leads to %s", got.HTTP)
	}
	b.serve(down)
	u.expect("after a restore", file, a)
	a.serve(down)
	b.serve(original)
	u.expect("the original returns while the copy is down", file, a)
}

func TestContextFileKeepsItsMembersThroughARotationOfTheCA(t *testing.T) {
	for _, id := range []control.ClusterIdentity{original, down} { // down leaves the cluster unrecorded
		u, a, b := newUser(t), newHost(t, id), newHost(t, id)
		file := contextOf("key", a)
		// The hosts' CA is the new one. The old one has the same organization, as in a rotation.
		old := control.ParseCAs([]byte(a.ca))[0].Raw
		old[len(old)-1]++
		file.CA = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: old}))
		instances, brokers := addressesOf(a, b)
		target := u.target(file)
		target.LearnedCA = a.ca
		u.rememberMembers(target, instances, brokers)

		a.serve(down)
		file.CA += a.ca
		u.learn(file, a, b)
		file.CA = a.ca
		u.expect("with only the new CA", file, a, b)
	}
}

func TestContextFileKeepsTheMembersOfAClusterThatCouldNotBeAsked(t *testing.T) {
	u, a, b := newUser(t), newHost(t, down), newHost(t, down)
	file := contextOf("key", a)
	u.learn(file, a, b)
	u.expect("no node responds", file, a, b)
	b.serve(original)
	u.expect("a member responds", file, a, b)
	u.learn(file, a, b)
	if id, _ := u.store.Identity(file); id != original {
		t.Errorf("the record is %v", id)
	}
}

func TestRecallChoosesByTheReplies(t *testing.T) {
	const own, member = "http://a", "https://b"
	for name, c := range map[string]struct {
		recorded control.ClusterIdentity
		replies  replies
		want     string
	}{
		"one cluster":                {unknown, replies{own: original, member: original}, member + " " + own},
		"a node without its volume":  {unknown, replies{own: stranger, member: original}, member},
		"the same, members are down": {original, replies{own: stranger}, member},
		"a copy at the own address":  {original, replies{own: restored, member: original}, member},
		"the same, without a record": {unknown, replies{own: restored, member: original}, "copy"},
		"the same, members are gone": {original, replies{own: restored}, "copy"},
		"none responds":              {original, replies{}, member + " " + own},
	} {
		r := recall{own: []string{own}, members: []string{member}, used: c.recorded != unknown, recorded: c.recorded, replies: c.replies}
		got := "own"
		if id, withMembers := r.choose(); withMembers {
			got = strings.Join(r.arrange([]string{own, member}, id), " ")
		} else if r.leadsToCopy(id) {
			got = "copy"
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestStoredContextMergesNoTwoHistories(t *testing.T) {
	a, b, c, joined := newHost(t, original), newHost(t, original), newHost(t, original), newHost(t, restored)
	u := newUser(t, contextOf("key", a))
	u.learn(nil, a, b)
	u.learn(nil, a, b, c)
	u.expect("nodes have joined", nil, a, b, c)

	a.serve(down)
	b.serve(down)
	c.serve(down)
	joined.serve(down)
	u.learn(nil, a, joined)
	u.expect("a cluster that cannot be asked", nil, a, b, c)

	a.serve(restored)
	joined.serve(restored)
	b.serve(original)
	u.learn(nil, a, joined)
	u.expect("the original still runs", nil, a, b, c)

	b.serve(down)
	u.learn(nil, a, joined)
	u.expect("the original has stopped", nil, a, joined)
	u.global.Context = "local-old"
	u.expect("the earlier context", nil, a, b, c)
}
