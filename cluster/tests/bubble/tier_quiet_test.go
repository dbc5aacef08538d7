// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"slices"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

func TestRecordsOfAStretchedSegmentAgeOutOnTime(t *testing.T) {
	const maxAge, slack = 6 * time.Hour, 22 * time.Second // a segment spans 84 s
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n, ctx := b.Start(), t.Context()
		must(n.API().Logs(control.PresetStream).Create(ctx, "default", "default", control.LogSpec{
			Name: "s", Tiered: new(true), MaxAge: new(control.Duration(maxAge)),
			SegmentAge: new(control.Duration(time.Second)), LocalMaxAge: new(control.Duration(2 * time.Minute)),
		}))(t)
		c := n.Connect()
		p := c.Publisher("s")
		var times []time.Time
		for i := range 50 {
			times = append(times, publish(t, p, client.Record{Value: segmentedValue(i)}).AppendTime)
			time.Sleep(13 * time.Second)
		}
		c.Close()
		time.Sleep(time.Until(times[30].Add(maxAge)))
		c = n.Connect()
		olderThan := func(age time.Duration) int {
			count, _ := slices.BinarySearchFunc(times, time.Now().Add(-age), time.Time.Compare)
			return count
		}
		for earliest := 0; earliest < len(times); time.Sleep(7 * time.Second) {
			earliest = int(must(c.Offsets(ctx, "s"))(t)[0].Earliest)
			if least, most := olderThan(maxAge+slack), olderThan(maxAge); earliest < least || earliest > most {
				t.Fatalf("the log starts at offset %d, want %d to %d", earliest, least, most)
			}
		}
	})
}
