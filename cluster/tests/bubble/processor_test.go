// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"margay.dev/cluster/internal/trio"
	"margay.dev/node"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestProcessorIsExactThroughKillsCompactionsAndGrowth(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		billing := NewBilling(t, x.api, x.Connect())
		// Delays keep commits and effects in flight at every moment.
		b.Network.SetWeather(Weather{Delay: 5 * time.Millisecond})
		start := func() (kill, freeze func()) {
			host := b.Network.NewHost()
			stop := billing.Start(x.ConnectFrom(host))
			freeze = func() { b.Network.CutOff(host) }
			return func() { freeze(); stop() }, freeze
		}
		kill, _ := start()
		_, freeze := start()
		start()
		stopTrips := billing.Drive("a", 200*time.Millisecond)
		for _, fault := range []func(){
			kill,
			func() { kill, _ = start() },
			func() { // its successor takes over, and then it returns as a zombie
				freeze()
				time.Sleep(8 * time.Second)
				b.Network.Heal()
			},
			func() {
				leader := x.nodes[must(x.api.Shards(t.Context(), "default", "default", "revenue"))(t)[0].Leader]
				leader.PowerCut(b.Rand("power"))
				time.Sleep(5 * time.Second)
				leader.Boot()
			},
			func() {
				must(x.api.Logs(control.PresetStream).Update(t.Context(), "default", "default", "receipts", 0, control.LogPatch{Shards: new(3), MoveKeys: true}))(t)
			},
			func() {
				for _, cache := range []string{"vehicles", "revenue"} {
					must(x.api.CompactAndWait(t.Context(), "default", "default", cache, time.Minute))(t)
				}
			},
			func() { kill() },
		} {
			time.Sleep(2 * time.Second)
			fault()
		}
		stopTrips()
		billing.AwaitExact("a")
	})
}

func TestProcessorNeedsFormatVersion10(t *testing.T) {
	if trio.Enabled() {
		t.Skip("changes the settings of a single node")
	}
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start(func(cfg *node.Config) { cfg.MaxFormat = control.FormatMinimum })
		n.liftMaxFormat()
		api, c := n.API(), n.Connect()
		billing := NewBilling(t, api, c)
		if err := billing.Process(t.Context(), c); !errors.Is(err, code.Unsupported) || !strings.Contains(fmt.Sprint(err), "format raise 10") {
			t.Fatalf("at version 9: %v", err)
		}
		must(api.RaiseFormat(t.Context(), control.FormatSharedIDs))(t)
		billing.Start(c)
		billing.Send(t.Context(), "a")
		billing.AwaitExact("a")
	})
}
