// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/margaytest"
)

// mortalSocket sends nothing once its process is dead.
type mortalSocket struct {
	net.PacketConn
	dead *atomic.Bool
}

func (s mortalSocket) WriteTo(p []byte, to net.Addr) (int, error) {
	if s.dead.Load() {
		return len(p), nil
	}
	return s.PacketConn.WriteTo(p, to)
}

func TestRestartedDeviceStaysPresent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, n := t.Context(), margaytest.Start(t)
		if _, err := n.Admin().EnsureStream(ctx, admin.StreamSpec{Name: "devices"}); err != nil {
			t.Fatal(err)
		}
		var dead atomic.Bool
		socket := client.WithPacketConn(func(ctx context.Context, _ string) (net.PacketConn, error) {
			conn, err := n.Network().ListenPacket(ctx, "udp", "127.0.0.1:0")
			return mortalSocket{conn, &dead}, err
		})
		crashing, err := client.Connect(ctx, "margay://"+n.Address(), append(n.ClientOptions(), client.WithContext(n.Context()), socket)...)
		if err != nil {
			t.Fatal(err)
		}
		defer crashing.Close()
		if _, err := presence(ctx, crashing); err != nil {
			t.Fatal(err)
		}
		dead.Store(true)
		restarted := n.Connect()
		if _, err := presence(ctx, restarted); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute) // the first boot's will is published meanwhile

		s, err := restarted.Subscribe(ctx, "devices", client.FromEarliest(), client.UntilMark())
		if err != nil {
			t.Fatal(err)
		}
		records, newest := 0, map[string]string{}
		for r, err := range s.Records(ctx) {
			if err != nil {
				t.Fatal(err)
			}
			records++
			newest[string(r.Key)] = string(r.Value)
		}
		present := 0
		for key, value := range newest {
			if strings.HasPrefix(key, "device/7/presence") && value == "here" {
				present++
			}
		}
		if records != 3 || present != 1 {
			t.Errorf("%d records leave %v, want three records and one boot that is here", records, newest)
		}
	})
}
