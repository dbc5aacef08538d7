// SPDX-License-Identifier: Apache-2.0

package copies

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestOnlyOneShardWaitsForADeadLeader(t *testing.T) {
	log := &control.Log{Tenant: "t", Namespace: "n", Name: "s", Preset: control.PresetStream, Shards: 2}
	var lookups atomic.Int32
	plane := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if strings.HasSuffix(r.URL.Path, "/shards") {
			fmt.Fprintf(w, `{"items":[{"shard":0,"leader":"b%d"},{"shard":1,"leader":"b%[1]d"}]}`, lookups.Add(1))
		} else {
			fmt.Fprintf(w, `{"id":%q}`, log.ID.String())
		}
	}))
	defer plane.Close()
	rest, err := control.NewClient(control.ClientConfig{Address: plane.URL, Token: "t", Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer rest.Close()
	located := (&Client{REST: rest, Wait: time.Minute}).Locate(t.Context(), log)
	var dialed []string
	for shard := range log.Shards {
		err := located.Retry(t.Context(), shard, func(s control.ShardDocument) error {
			dialed = append(dialed, s.Leader)
			if s.Leader == "b1" {
				return code.New(code.Timeout, "no response")
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(dialed, []string{"b1", "b2", "b2"}) {
		t.Errorf("dialed %v", dialed)
	}
}
