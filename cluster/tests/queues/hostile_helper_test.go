// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/session/sessiontest"
)

// hostileQueue creates a queue.
func hostileQueue(t testing.TB, n *margaytest.Node, spec control.QueueSpec) {
	t.Helper()
	cc := n.Context()
	api, err := control.NewClient(cc.Client())
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	if _, err := api.CreateQueue(await.Within(t), cc.Tenant, cc.Namespace, spec); err != nil {
		t.Fatal(err)
	}
	// Raw frames are not retried, so wait until every shard is open.
	if _, err := n.Connect().Offsets(await.Within(t), spec.Name); err != nil {
		t.Fatal(err)
	}
}

// hostileStream creates a stream.
func hostileStream(t testing.TB, n *margaytest.Node, spec control.StreamSpec) {
	t.Helper()
	cc := n.Context()
	api, err := control.NewClient(cc.Client())
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	if _, err := api.CreateStream(await.Within(t), cc.Tenant, cc.Namespace, spec); err != nil {
		t.Fatal(err)
	}
}

// peer is a connection on which a test sends raw frames.
type peer struct {
	t    testing.TB
	n    *margaytest.Node
	conn session.Conn
	log  wire.LogInfo
}

func newPeer(t testing.TB, n *margaytest.Node, log, tok string) *peer {
	t.Helper()
	return dialPeer(t, n, n.Address(), log, tok)
}

func dialPeer(t testing.TB, n *margaytest.Node, address, log, tok string) *peer {
	t.Helper()
	pool := x509.NewCertPool()
	cc := n.Context()
	pool.AppendCertsFromPEM([]byte(cc.CA))
	conn, err := sessiontest.Dial(await.Within(t), address, &tls.Config{
		MinVersion: tls.VersionTLS13, RootCAs: pool, ServerName: "127.0.0.1",
	}, session.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(0, "done") })
	p := &peer{t: t, n: n, conn: conn}
	if tok == "" {
		api, err := control.NewClient(cc.Client())
		if err != nil {
			t.Fatal(err)
		}
		defer api.Close()
		got, err := api.Token(await.Within(t))
		if err != nil {
			t.Fatal(err)
		}
		tok = got.Token
	}
	first := p.lane()
	p.want(first, &wire.Hello{VersionMin: wire.Version, VersionMax: wire.Version, Features: sessiontest.Features, Client: "peer"}, &wire.HelloOk{})
	p.want(first, &wire.Auth{Token: tok}, &wire.AuthOk{})
	conn.SetMaxFrame(wire.MaxFrame)
	p.want(first, &wire.Lookup{Name: control.FullName(cc.Tenant, cc.Namespace, log)}, &p.log)
	return p
}

func (p *peer) lane() *session.Lane {
	p.t.Helper()
	l, err := p.conn.OpenLane(await.Within(p.t))
	if err != nil {
		p.t.Fatal(err)
	}
	return l
}

// response reads the next frame that is neither a message nor progress.
func (p *peer) response(l *session.Lane) (wire.Header, []byte) {
	p.t.Helper()
	stop := context.AfterFunc(await.Within(p.t), func() { l.Reset(code.Timeout) })
	defer stop()
	for {
		h, err := l.ReadHeader()
		if err != nil {
			p.t.Fatal(err)
		}
		body, err := l.AppendBody(nil)
		if err != nil {
			p.t.Fatal(err)
		}
		if h.Type != wire.TypeMessages && !isNote(h.Type) {
			return h, body
		}
	}
}

// isNote reports whether a frame is one that a consume lane may carry at any time.
func isNote(t wire.Type) bool {
	return t == wire.TypeProgress || t == wire.TypeShardTime || t == wire.TypeGroupChanged
}

// ask sends a frame and reads its response. It returns an Error frame as an error.
func (p *peer) ask(l *session.Lane, f, into wire.Frame) *code.Error {
	p.t.Helper()
	if err := l.Write(wire.AppendFrame(nil, 7, f)); err != nil {
		p.t.Fatal(err)
	}
	h, body := p.response(l)
	if h.Type == wire.TypeError {
		var e wire.Error
		if err := wire.ParseFrame(h, &e, body); err != nil {
			p.t.Fatal(err)
		}
		return e.Err()
	}
	if h.Type != into.Type() {
		p.t.Fatalf("%T got unexpected response %v", f, h.Type)
	}
	if err := wire.ParseFrame(h, into, body); err != nil {
		p.t.Fatal(err)
	}
	return nil
}

func (p *peer) want(l *session.Lane, f, into wire.Frame) {
	p.t.Helper()
	if err := p.ask(l, f, into); err != nil {
		p.t.Fatalf("%T: %v", f, err)
	}
}

// messages reads frames until messages arrive. Any other frame fails the test.
func (p *peer) messages(l *session.Lane) wire.Messages {
	p.t.Helper()
	stop := context.AfterFunc(await.Within(p.t), func() { l.Reset(code.Timeout) })
	defer stop()
	for {
		h, err := l.ReadHeader()
		if err != nil {
			p.t.Fatal(err)
		}
		body, err := l.AppendBody(nil)
		if err != nil {
			p.t.Fatal(err)
		}
		switch {
		case h.Type == wire.TypeMessages:
			var f wire.Messages
			if err := wire.ParseFrame(h, &f, body); err != nil {
				p.t.Fatal(err)
			}
			return f
		case !isNote(h.Type):
			p.t.Fatalf("got frame %v while waiting for messages", h.Type)
		}
	}
}

func randomID() (id [16]byte) {
	_, _ = rand.Read(id[:])
	return id
}

// hostilePush pushes the values "0" up to n, with the given number of distinct keys.
func hostilePush(t testing.TB, q *client.Queue, n, keys int) {
	t.Helper()
	ctx := await.Within(t)
	for i := range n {
		rec := client.Record{Value: fmt.Append(nil, i)}
		if keys > 0 {
			rec.Key = fmt.Append(nil, "k", i%keys)
		}
		q.PushAsync(ctx, rec)
	}
	if err := q.Flush(ctx); err != nil {
		t.Fatal(err)
	}
}

// adds checks that the group's totals account for every published message.
func adds(t testing.TB, g *client.Group, published uint64) *client.GroupInfo {
	t.Helper()
	info, err := g.Info(await.Within(t), client.Counted())
	if err != nil {
		t.Fatal(err)
	}
	tot := &info.Totals
	sum := info.Ready + info.Delayed + info.InFlight + info.Dead + tot.Acked + tot.Expired + tot.Cancelled + tot.Lost + tot.Discarded
	if sum != published || !info.Exact {
		t.Errorf("published %d messages, and the group accounts for %d: %+v", published, sum, *info)
	}
	return info
}

func codeOf(err error) code.Code {
	if e, ok := errors.AsType[*code.Error](err); ok {
		return e.Code
	}
	return 0
}
