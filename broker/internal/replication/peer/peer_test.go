// SPDX-License-Identifier: Apache-2.0

package peer

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestHelloAnnouncesEveryFrameAndRequiresThem(t *testing.T) {
	self := Hello{Cluster: "c1", Node: "b1"}
	sent, err := json.Marshal(self.greeting())
	if err != nil {
		t.Fatal(err)
	}
	for _, field := range []string{`"stalls":true`, `"node":"b1"`} {
		if !strings.Contains(string(sent), field) {
			t.Errorf("%s lacks %s", sent, field)
		}
	}
	for body, accepted := range map[string]bool{
		string(sent): true,
		`{"cluster":"c1","node":"b1","fetch":true,"elections":true,"pieces":true}`: false,
	} {
		var peer greeting
		if err := json.Unmarshal([]byte(body), &peer); err != nil {
			t.Fatal(err)
		}
		if err := self.checkPeer(peer, "b1"); (err == nil) != accepted {
			t.Errorf("%s: %v", body, err)
		}
	}
}
