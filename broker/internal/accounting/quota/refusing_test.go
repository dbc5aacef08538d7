// SPDX-License-Identifier: Apache-2.0

package quota

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/wire/control"
)

func TestRefusedConnectionIsReportedForAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewSet(nil)
		s.Update(map[string]control.Quota{"acme": {Connections: 1}})
		if err := s.Connect("acme"); err != nil || len(s.RefusingConnections()) > 0 {
			t.Fatalf("the first connection got %v, and %v are reported", err, s.RefusingConnections())
		}
		if err := s.Connect("acme"); err == nil || !strings.Contains(s.RefusingConnections()["acme"], "connections quota of 1") {
			t.Fatalf("the second connection got %v, and %v are reported", err, s.RefusingConnections())
		}
		time.Sleep(time.Minute)
		if all := s.RefusingConnections(); len(all) > 0 {
			t.Errorf("%v are still reported", all)
		}
	})
}
