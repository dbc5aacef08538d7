// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"margay.dev/cluster/process"
	"margay.dev/wire/control"
)

// A new node recovers the tiered stream from nothing but a cluster's store.
func TestRecoverFromAReleasedStore(t *testing.T) {
	t.Parallel()
	for _, kept := range fixturesOf(t, "*/store") {
		fixture := filepath.Dir(kept)
		t.Run(fixtureName(fixture)+"/"+filepath.Base(fixture), func(t *testing.T) {
			t.Parallel()
			store := copyStore(t, fixture)
			length := storedLength(t, store)
			config := filepath.Join(t.TempDir(), "margay.yaml")
			must(t, os.WriteFile(config, []byte("tier:\n  url: file://"+store+"\n"), 0o600))
			p := process.Start(t, process.Config{Args: []string{"--config", config}})
			s := site{context: p.Context(), newest: true}
			api := s.control(t)
			_, err := api.ClaimTier(within(t), control.TierClaimRequest{Force: true})
			must(t, err)
			streams, err := api.StoredStreams(within(t))
			if err != nil || len(streams) != 1 {
				t.Fatalf("listed %+v, %v", streams, err)
			}
			request := control.RecoverRequest{ID: streams[0].ID}
			if streams[0].Name == "" { // release 0.9 stored no settings
				request.Name = "default/default/" + tieredStream
			}
			_, err = api.RecoverStream(within(t), request)
			must(t, err)
			got := read(t, s.connect(t), tieredStream)[tieredStream+"/0"]
			if len(got) != length {
				t.Errorf("recovered %d records, want %d", len(got), length)
			}
			for offset, record := range got {
				if r := tieredRecord(offset); record != string(r.Key)+" "+string(r.Value) {
					t.Fatalf("offset %d holds %.20q", offset, record)
				}
			}
			lasts(t, s, []string{p.Data()}, func(*writer) {
				p.Kill()
				p.Start()
			})
		})
	}
}

// storedLength counts the records whose values are in a store's objects. The fixtures compress nothing.
func storedLength(t *testing.T, store string) (length int) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(store, "*", "0", "*"))
	must(t, err)
	var objects []byte
	for _, name := range names {
		objects = append(objects, readFile(t, name)...)
	}
	for bytes.Contains(objects, tieredRecord(length).Value) {
		length++
	}
	if length == 0 {
		t.Fatal("the store has no records")
	}
	return length
}
