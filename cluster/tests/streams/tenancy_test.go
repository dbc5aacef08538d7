// SPDX-License-Identifier: Apache-2.0

package streams_test

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/internal/trio"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// limited returns a client with a token of its own.
func limited(t *testing.T, n *margaytest.Node, tenant string, grants ...token.Grant) *client.Client {
	t.Helper()
	c, err := connectWith(within(t), n, n.Token(tenant, time.Hour, grants...))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// S12: without a grant, another tenant's log cannot be used or distinguished from a missing one.
// Within the caller's tenant, a refusal names the missing grant.
func TestTenantsAreIsolated(t *testing.T) { scenario.Run(t, testTenantsAreIsolated) }

func testTenantsAreIsolated(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "s"})
	stranger := limited(t, n, "acme", token.Grant{Actions: []token.Action{token.Any}, Resource: "acme/*/*"})
	reader := limited(t, n, "default", token.Grant{Actions: []token.Action{token.Subscribe}, Resource: "default/default/s"})
	writer := limited(t, n, "default", token.Grant{Actions: []token.Action{token.Publish}, Resource: "default/*/s"})
	const name = "default/default/s"
	rec := client.Record{Value: []byte("x")}
	use := func(c *client.Client, name string) (publish, subscribe error) {
		_, publish = c.Publisher(name).Publish(within(t), rec)
		s, subscribe := c.Subscribe(within(t), name)
		if subscribe == nil {
			s.Close()
		}
		return publish, subscribe
	}
	p, s := use(stranger, name)
	wantCode(t, p, code.NotFound, code.ClassFatal)
	wantCode(t, s, code.NotFound, code.ClassFatal)
	missing, _ := use(stranger, "default/default/nosuch")
	if strings.ReplaceAll(p.Error(), name, "") != strings.ReplaceAll(missing.Error(), "default/default/nosuch", "") {
		t.Errorf("the error for another tenant's log (%v) differs from that for a missing log (%v)", p, missing)
	}
	p, s = use(reader, name)
	wantCode(t, p, code.PermissionDenied, code.ClassFatal)
	if s != nil {
		t.Errorf("subscribe with a reader's token: %v", s)
	}
	p, s = use(writer, name)
	wantCode(t, s, code.PermissionDenied, code.ClassFatal)
	if p != nil {
		t.Errorf("publish with a writer's token: %v", p)
	}
}

// An expired token ends its connection within seconds, unless the client presents another.
func TestTokenExpiresOnLiveConnection(t *testing.T) {
	scenario.Run(t, testTokenExpiresOnLiveConnection)
}

func testTokenExpiresOnLiveConnection(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "s"})
	grant := token.FullGrant()
	var s *client.Subscription
	life := time.Second / 2
	await.Poll{}.NoError(t, "a subscription that begins before its token expires", func() error {
		life *= 2 // for a slow link or machine
		c, err := connectWith(within(t), n, n.Token("default", life, grant))
		if err != nil {
			return err
		}
		t.Cleanup(func() { c.Close() })
		s, err = c.Subscribe(within(t), "default/default/s")
		return err
	})
	for _, err := range s.Records(within(t)) {
		wantCode(t, err, code.Unauthenticated, code.ClassFatal)
	}
}

// R6: damage closes only its shard, or ends a reader there. The error names the file and position,
// the files are unchanged, and other shards are served.
func TestDamageIsContained(t *testing.T) { scenario.Run(t, testDamageIsContained) }

func testDamageIsContained(t *testing.T) {
	trio.Skip(t, "an intact replica serves the shard")
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "s", Shards: new(2), SegmentBytes: new(int64(4 << 10))})
	c := n.Connect()
	p := c.Publisher("s")
	for i := range 60 {
		for key := range 2 { // "0" and "1" may hash to one shard or two; both shards get records
			if _, err := p.Publish(within(t), client.Record{Key: []byte{byte('0' + key), byte(i)}, Value: make([]byte, 300)}); err != nil {
				t.Fatal(err)
			}
		}
	}
	o, err := c.Offsets(within(t), "s")
	if err != nil || o[0].Latest == 0 || o[1].Latest == 0 {
		t.Fatalf("%+v, %v", o, err)
	}
	n.Stop()
	damaged, b := damage(t, n, 0)
	n.StartAgain()
	c = n.Connect()
	if _, err := c.Publisher("s").PublishBatch(within(t), client.Record{Key: keyOf(t, c, 1), Value: []byte("x")}); err != nil {
		t.Fatalf("write to the intact shard: %v", err)
	}
	take(t, subscribe(t, c, "s", client.FromEarliest(), client.Shards(1)), int(o[1].Latest))
	s, err := c.Subscribe(within(t), "s", client.FromEarliest(), client.Shards(0))
	var last uint64
	if err == nil {
		defer s.Close()
		for r, e := range s.Records(within(t)) {
			if err = e; e == nil {
				if r.Gap != nil {
					t.Fatalf("the damage was skipped as a gap: %+v", r.Gap)
				}
				last = r.Offset
			}
		}
	}
	wantCode(t, err, code.Quarantined, code.ClassFatal)
	if last+1 >= o[0].Latest {
		t.Errorf("all %d records were delivered despite the damage", last+1)
	}
	if !strings.Contains(err.Error(), filepath.Base(damaged)) {
		t.Errorf("the error does not name the file: %v", err)
	}
	after, err := os.ReadFile(damaged)
	if err != nil || string(after) != string(b) {
		t.Errorf("the damaged file was changed, %v", err)
	}
}

// damage flips a bit in a sealed segment of a stopped node's only stream. It returns the file's
// name and new contents.
func damage(t *testing.T, n *margaytest.Node, shard int) (name string, holds []byte) {
	t.Helper()
	segments, err := filepath.Glob(filepath.Join(n.Dir(), "shards", "*", strconv.Itoa(shard), "*.seg"))
	if err != nil || len(segments) < 3 {
		t.Fatalf("%d segments, %v", len(segments), err)
	}
	b, err := os.ReadFile(segments[1])
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 0x10
	if err := os.WriteFile(segments[1], b, 0o600); err != nil {
		t.Fatal(err)
	}
	return segments[1], b
}

// keyOf finds a key that hashes to a shard.
func keyOf(t *testing.T, c *client.Client, shard uint32) []byte {
	t.Helper()
	for i := range byte(100) {
		ack, err := c.Publisher("s").Publish(within(t), client.Record{Key: []byte{'k', i}, Value: []byte("probe")})
		if err == nil && ack.Shard == shard {
			return []byte{'k', i}
		}
		if err != nil && !errors.Is(err, code.Quarantined) {
			t.Fatal(err)
		}
	}
	t.Fatal("found no key that maps to the shard")
	return nil
}
