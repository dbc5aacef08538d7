// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/internal/trio"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/token"
)

// callbackRig runs an action in the first callback after a restart of the node.
type callbackRig struct {
	n *margaytest.Node
	c *client.Client

	action   atomic.Pointer[func()]
	calls    atomic.Int32 // callbacks since the action was set
	returned chan struct{}
}

func (r *callbackRig) callback() {
	if action := r.action.Load(); action != nil && r.calls.Add(1) == 1 {
		(*action)()
		close(r.returned)
	}
}

func (r *callbackRig) onStatus() client.StatusOption {
	return client.OnStatus(func(client.Status) { r.callback() })
}

// opened is an object with a callback.
type opened struct {
	close func()
	read  func(context.Context) error // nil if it has nothing to read
}

var objectsWithCallbacks = map[string]func(context.Context, *callbackRig) opened{
	"subscription": func(ctx context.Context, r *callbackRig) opened {
		s := orPanic(r.c.Subscribe(ctx, "s", client.Durable("d"), r.onStatus()))
		return opened{s.Close, func(ctx context.Context) error { return errorOf(firstOf(s.Records(ctx))) }}
	},
	"watch": func(ctx context.Context, r *callbackRig) opened {
		w := orPanic(r.c.Cache("c").Watch(ctx, client.FromNow(), r.onStatus()))
		return opened{w.Close, func(ctx context.Context) error { return errorOf(firstOf(w.Changes(ctx))) }}
	},
	"mirror": func(ctx context.Context, r *callbackRig) opened {
		return opened{close: orPanic(r.c.Cache("c").Mirror(ctx, r.onStatus())).Close}
	},
	"consumer": func(ctx context.Context, r *callbackRig) opened {
		g := orPanic(r.c.Queue("q").Consume(ctx, "g", r.onStatus()))
		return opened{g.Close, func(ctx context.Context) error { return errorOf(firstOf(g.Messages(ctx))) }}
	},
	"drained consumer": func(ctx context.Context, r *callbackRig) opened {
		g := orPanic(r.c.Queue("q").Consume(ctx, "g", r.onStatus()))
		return opened{func() { _ = g.Drain(ctx) }, func(ctx context.Context) error { return errorOf(firstOf(g.Messages(ctx))) }}
	},
	"last will": func(ctx context.Context, r *callbackRig) opened {
		will := orPanic(r.c.LastRecord(ctx, "s", client.Record{}, 0, client.OnReturn(r.callback)))
		return opened{close: func() {
			if err := will.Clear(ctx); err != nil {
				panic(err)
			}
		}}
	},
	"token source": func(ctx context.Context, r *callbackRig) opened {
		grant := token.Grant{Actions: []token.Action{token.Subscribe}, Resource: "default/default/s"}
		issued := r.n.Token("default", time.Hour, grant)
		source := client.WithTokenSource(func(context.Context) (string, time.Time, error) {
			r.callback()
			return issued, time.Now().Add(time.Second), nil
		})
		r.c = orPanic(client.Connect(ctx, r.n.URL(), append(r.n.ClientOptions(), client.WithCA([]byte(r.n.Context().CA)), source)...))
		s := orPanic(r.c.Subscribe(ctx, "s"))
		return opened{r.c.Close, func(ctx context.Context) error { return errorOf(firstOf(s.Records(ctx))) }}
	},
}

func TestCloseInsideACallbackReturns(t *testing.T) {
	trio.Skip(t, "it restarts a single node")
	for name, open := range objectsWithCallbacks {
		for _, ending := range []string{"Close", "Client.Close", "Client.Drain"} {
			scenario.Case(t, name+" "+ending, func(t *testing.T) {
				r := &callbackRig{n: startWithLogs(t), returned: make(chan struct{})}
				r.c = r.n.Connect()
				object := open(t.Context(), r)
				defer r.c.Close()
				r.action.Store(new(map[string]func(){
					"Close":        object.close,
					"Client.Close": r.c.Close,
					"Client.Drain": func() { _ = r.c.Drain(t.Context()) },
				}[ending]))
				r.n.Restart()
				select {
				case <-r.returned:
				case <-time.After(30 * time.Second):
					t.Fatal("the callback has not returned")
				}
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				if object.read != nil {
					if err := object.read(ctx); !errors.Is(err, client.ErrClosed) {
						t.Errorf("a read afterwards: %v, want ErrClosed", err)
					}
				}
				time.Sleep(3 * time.Second)
				if calls := r.calls.Load(); calls != 1 && name != "token source" { // closing may need a token
					t.Errorf("%d callbacks, want none after the first", calls)
				}
			})
		}
	}
}
