// SPDX-License-Identifier: Apache-2.0

package rig_test

import (
	"encoding/json"
	"strings"
	"testing"

	"margay.dev/cmd/internal/cli/clitest"
)

func TestBenchMisuse(t *testing.T) {
	for args, want := range map[string]string{
		"nonsense":                                  "unknown command",
		"pub a b":                                   "too many arguments",
		"pub --clients 0":                           "--clients 0",
		"pub --clients -1":                          "--clients -1",
		"pub --in-flight 0":                         "--in-flight 0",
		"pub --size 4":                              "--size 4",
		"pub --messages 5 --duration 1s":            "cannot be used",
		"pub --messages x":                          "invalid",
		"pub --duration -1s":                        "--duration -1s",
		"pub --rate -5":                             "--rate -5",
		"pub --subscribers 2":                       "unknown flag",
		"pub --server nowhere":                      "spawn or context",
		"pub --server spawn orders":                 "leave out orders",
		"pub --server-pid 5":                        "--server-pid",
		"pub --server context --dir /":              "--dir",
		"pub --transport udp":                       "quic or tls",
		"pub --fsync often":                         "always or interval or never",
		"pub --storage tape":                        "disk or memory",
		"pub --ack maybe":                           "none or leader or quorum",
		"pub orders --shards 2":                     "keeps its own settings",
		"pub orders --fsync never":                  "keeps its own settings",
		"latency --rate 0":                          "bench pub",
		"sub --prepared":                            "name the STREAM",
		"sub --storage memory":                      "cannot be replayed",
		"sub --rate 5":                              "unknown flag",
		"fanout --subscribers 2 --connections 3":    "--connections 3",
		"put a b":                                   "too many arguments",
		"put --keys 0":                              "--keys 0",
		"put --ack leader":                          "unknown flag",
		"put --pace 1s":                             "--pace 1s",
		"put flags --shards 2":                      "only to a cache created",
		"get --watchers 2":                          "unknown flag",
		"watch --keys 5":                            "--watch prefix",
		"watch --watch pattern":                     "key or prefix",
		"watch --size 10":                           "--size 10",
		"watch --watchers 2 --connections 3":        "--connections 3",
		"work --duration 1s":                        "unknown flag",
		"work --ordered":                            "--keys",
		"work --consumers 0":                        "--consumers 0",
		"work --consumers 2 --connections 3":        "--connections 3",
		"work --max-in-flight 100001":               "--max-in-flight 100001",
		"work --storage memory":                     "unknown flag",
		"handle --keys 5":                           "unknown flag",
		"handle mail --shards 2":                    "only to a queue created",
		"storage extra":                             "unknown command",
		"storage --writers 0":                       "--writers 0",
		"storage --batch 1":                         "--batch 1",
		"storage --fsync often":                     "--fsync",
		"storage --rounds 0":                        "--rounds 0",
		"storage --dir /there/is/nothing/like/this": "--dir",
	} {
		got := clitest.Shell{}.Run(t.Context(), append([]string{"bench"}, strings.Fields(args)...)...)
		if got.Code != 2 || got.Out != "" || !strings.Contains(got.Err, want) {
			t.Errorf("margay bench %s: %+v: want misuse, and %q", args, got, want)
		}
	}
}

// The storage engine needs no node.
func TestBenchStorage(t *testing.T) {
	args := []string{"bench", "storage", "--dir", t.TempDir(), "--writers", "2", "--batch", "4KiB", "--rounds", "2", "--duration", "10ms"}
	got := clitest.Shell{}.Run(t.Context(), append(args, "--json")...)
	var r struct {
		System string
		Ratios []float64
	}
	if err := json.Unmarshal([]byte(got.Out), &r); err != nil || got.Code != 0 || len(r.Ratios) != 2 || !strings.Contains(r.System, "1.2.3") {
		t.Errorf("%+v, %v", got, err)
	}
	for format, want := range map[string]string{"text": "of bare", "raw": "."} {
		if got := (clitest.Shell{}).Run(t.Context(), append(args, "-o", format)...); got.Code != 0 || !strings.Contains(got.Out, want) {
			t.Errorf("%s: %+v", format, got)
		}
	}
}
