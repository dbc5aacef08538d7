// SPDX-License-Identifier: Apache-2.0

package session

import (
	"context"
	"testing"
	"time"

	"margay.dev/wire/code"
)

func TestSilentAddressDoesNotBlockTheNext(t *testing.T) {
	both(t, func(t *testing.T, tr transport) {
		b := tr.listen(t, Config{}, echo)
		pc, ln := udp(t), tcp(t)
		defer pc.Close()
		defer ln.Close()
		silent := map[string]string{"quic": pc.LocalAddr().String(), "tls": ln.Addr().String()}[tr.name]
		ctx, cancel := context.WithTimeout(t.Context(), stalled)
		defer cancel()
		c, err := dialFirst(ctx, []string{silent, b.Listener.Addr().String()}, true, func(ctx context.Context, addr string) (Conn, error) {
			return tr.dial(ctx, addr, b.Client, Config{HandshakeTimeout: time.Hour})
		})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close(0, "")
		if _, _, err := ask(open(t, c), 1, nil); err != nil {
			t.Error(err)
		}
	})
}

func TestDialReportsRefusalOverUnreachableAddress(t *testing.T) {
	targets := []code.Code{code.Unavailable, code.Unauthenticated, code.Unavailable}
	_, err := dialFirst(t.Context(), targets, false, func(_ context.Context, c code.Code) (Conn, error) {
		return nil, code.New(c, "no")
	})
	wantCode(t, "dial", err, code.Unauthenticated)
}

func TestCancelledDialDoesNotStart(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := dialFirst(ctx, []string{"a"}, true, func(ctx context.Context, _ string) (Conn, error) {
		t.Error("the dial started")
		return nil, ctx.Err()
	})
	wantCode(t, "dial", dialError("a", err), code.Cancelled)
}
