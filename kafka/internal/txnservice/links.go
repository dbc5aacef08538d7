// SPDX-License-Identifier: Apache-2.0

package txnservice

import (
	"context"
	"sync"

	"margay.dev/kafka/internal/link"
	"margay.dev/router"
	"margay.dev/wire/code"
)

// maxTenantCalls limits one tenant's concurrent calls to one broker. All tenants share the connection, on
// which the broker serves 32 times as many.
const maxTenantCalls = 1024

// brokerLinks holds one connection to each broker. It is safe for concurrent use.
type brokerLinks struct {
	dial   func(context.Context, router.Shard) (*link.Conn, error)
	mu     sync.Mutex
	byNode map[string]*link.Kept
	calls  map[linkShare]int // the number of calls in flight, for each broker and tenant
	closed bool
}

// linkShare identifies one tenant's calls to one broker.
type linkShare struct{ node, tenant string }

// beginCall counts a call, unless its tenant has too many in flight. After nil, the caller must call endCall.
func (l *brokerLinks) beginCall(s linkShare) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.calls[s] >= maxTenantCalls {
		return code.New(code.TooMany, "the tenant's transactions have %d calls to broker %s in flight", maxTenantCalls, s.node)
	}
	if l.calls == nil {
		l.calls = map[linkShare]int{}
	}
	l.calls[s]++
	return nil
}

func (l *brokerLinks) endCall(s linkShare) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls[s]--
	if l.calls[s] == 0 {
		delete(l.calls, s)
	}
}

// to returns the connection to a shard's leader, which it opens again if it has ended.
func (l *brokerLinks) to(ctx context.Context, route router.Shard) (*link.Conn, error) {
	conn := l.link(route.Leader)
	if conn == nil {
		return nil, code.New(code.ShuttingDown, "the Kafka listener has stopped")
	}
	return conn.Get(ctx, func(ctx context.Context) (*link.Conn, error) { return l.dial(ctx, route) })
}

func (l *brokerLinks) link(node string) *link.Kept {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil
	}
	if l.byNode == nil {
		l.byNode = map[string]*link.Kept{}
	}
	if l.byNode[node] == nil {
		l.byNode[node] = link.NewKept()
	}
	return l.byNode[node]
}

func (l *brokerLinks) close() {
	l.mu.Lock()
	l.closed = true // so byNode no longer changes
	l.mu.Unlock()
	for _, conn := range l.byNode {
		conn.Close()
	}
}
