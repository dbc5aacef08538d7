// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"testing"
	"time"

	"margay.dev/wire/control"
)

func TestLeaderWithAStaleCatalogDeletesNothing(t *testing.T) {
	for _, keep := range []string{control.KeepAll, control.KeepUnsettled} {
		x := newTrio(t, func(l *control.Log) { l.Keep, l.MaxAge = keep, 10*time.Second })
		x.want(x.acked(x.publish(x.a)), "publish")
		setMaxAge := func(d time.Duration) {
			x.catalog.Logs = []control.Log{x.catalog.Logs[0]}
			x.catalog.Logs[0].MaxAge = d
			x.catalog.Version++
		}
		x.a.staleCatalog = true
		setMaxAge(time.Hour)
		x.run(30 * time.Second)
		x.want(x.shard(x.a).View().Start.Offset == 0, "keep %s: the record was deleted by a limit that no longer applies", keep)

		x.a.staleCatalog = false
		setMaxAge(10 * time.Second)
		x.run(30 * time.Second)
		x.want(x.shard(x.a).View().Start.Offset == 1, "keep %s: retention did not resume", keep)
	}
}
