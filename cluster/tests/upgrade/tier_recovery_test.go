// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"os"
	"path/filepath"
	"testing"

	"margay.dev/cluster/process"
	"margay.dev/wire/control"
)

func TestRecoverFromAReleasedStore(t *testing.T) {
	t.Parallel()
	store := copyStore(t, "../../testdata/releases/e2901bff/joined")
	config := filepath.Join(t.TempDir(), "margay.yaml")
	must(t, os.WriteFile(config, []byte("tier:\n  url: file://"+store+"\n"), 0o600))
	s := site{context: process.Start(t, process.Config{Args: []string{"--config", config}}).Context()}
	api := s.control(t)
	_, err := api.ClaimTier(within(t), control.TierClaimRequest{Force: true})
	must(t, err)
	streams, err := api.StoredStreams(within(t))
	if err != nil || len(streams) != 1 || streams[0].Name != "" {
		t.Fatalf("listed %+v, %v", streams, err)
	}
	_, err = api.RecoverStream(within(t), control.RecoverRequest{ID: streams[0].ID, Name: "default/default/" + tieredStream})
	must(t, err)
	got := read(t, s.connect(t), tieredStream)[tieredStream+"/0"]
	if len(got) != 18 { // where the index of the newest object ends
		t.Errorf("recovered %d records", len(got))
	}
	for offset, record := range got {
		if r := tieredRecord(offset); record != string(r.Key)+" "+string(r.Value) {
			t.Fatalf("offset %d holds %.20q", offset, record)
		}
	}
}
