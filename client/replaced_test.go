// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/internal/fakebroker"
	"margay.dev/wire/code"
)

// muted is a connection that loses what is written to it once mute is set.
type muted struct {
	net.Conn
	mute *atomic.Bool
}

func (m muted) Write(p []byte) (int, error) {
	if m.mute.Load() {
		return len(p), nil
	}
	return m.Conn.Write(p)
}

func TestSilentConnectionEndsWhenItsNameResolvesElsewhere(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for two unanswered pings")
	}
	t.Setenv("MARGAY_TEST_TRANSPORT", "tls")
	before, after := fakebroker.New(t), fakebroker.New(t)
	after.AddLog(stream, 1)
	var moved atomic.Bool
	c, err := client.Connect(within(t), "margay+tls://broker.invalid:7420",
		client.WithTLSConfig(&tls.Config{InsecureSkipVerify: true}),
		client.WithTCPConn(func(ctx context.Context, _ string) (net.Conn, error) {
			to, mute := before, &moved
			if moved.Load() {
				to, mute = after, new(atomic.Bool)
			}
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", strings.TrimPrefix(to.Address(), "margay+tls://"))
			return muted{conn, mute}, err
		}))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	moved.Store(true)
	ctx, cancel := context.WithTimeout(t.Context(), 28*time.Second) // less than the idle timeout
	defer cancel()
	if _, err := c.Info(ctx, "orders"); err != nil {
		t.Error(err)
	}
}

func TestPublishOutlastsABrokerThatRejectsNewTokens(t *testing.T) {
	b := fakebroker.New(t)
	b.AddLog(stream, 1)
	var issued, rejected atomic.Int64
	c := connect(t, b, client.WithTokenSource(func(context.Context) (string, time.Time, error) {
		return strconv.FormatInt(issued.Add(1), 10), time.Now().Add(time.Hour), nil
	}))
	b.Script(func(s *fakebroker.Script) {
		s.Auth = func(string) (time.Time, error) {
			if rejected.Add(1) <= 4 {
				return time.Time{}, code.New(code.Unauthenticated, "the signing key is unknown")
			}
			return time.Now().Add(time.Hour), nil
		}
	})
	if _, err := c.Publisher("orders").Publish(within(t), client.Record{Value: []byte("v")}); err != nil {
		t.Error(err)
	}
}

func TestKeylessRecordsAvoidAQuarantinedShard(t *testing.T) {
	b := fakebroker.New(t)
	b.AddLog(stream, 2)
	b.Script(func(s *fakebroker.Script) {
		s.Publish = func(p fakebroker.Publish) (v fakebroker.Verdict) {
			if p.Shard == 0 {
				v.Err = code.New(code.Quarantined, "shard 0 stays closed")
			}
			return v
		}
	})
	c := connect(t, b)
	withGrowingTimeout(t, time.Second, func(time.Duration) error { // on a stalled machine the shard's error is final
		p := c.Publisher("orders")
		_, first := p.Publish(within(t), client.Record{Value: []byte("v")})
		_, second := p.Publish(within(t), client.Record{Value: []byte("v")})
		return errors.Join(first, second)
	})
}
