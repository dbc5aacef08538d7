// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"margay.dev/cluster/internal/site"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/wire/control"
)

// setBack returns a standby's ledger in which some shards have the positions of an earlier ledger, as if
// their links had failed then. docs/formats/standby.md describes the lines.
func setBack(t *testing.T, ledger, earlier []byte, lags func(shard []byte) bool) []byte {
	for line := range bytes.Lines(earlier) {
		var entry map[string]json.RawMessage
		var shards []json.RawMessage
		_, body, _ := bytes.Cut(line, []byte(" "))
		if json.Unmarshal(body, &entry) != nil || json.Unmarshal(entry["shards"], &shards) != nil {
			continue // torn, or without shards
		}
		entry["shards"], _ = json.Marshal(slices.DeleteFunc(shards, func(s json.RawMessage) bool { return !lags(s) }))
		body, err := json.Marshal(entry)
		must(t, err)
		ledger = fmt.Appendf(ledger, "%08x %s\n", crc32.ChecksumIEEE(body), body)
	}
	return ledger
}

func TestPromotionCompletesTransactionsAndMovesOffsetsBack(t *testing.T) {
	for name, c := range map[string]struct {
		topicLags      bool // or else the groups and coordinators
		report, offset string
		records        []string
	}{
		"a partition lags":     {true, "[{2 0}] [{1 2 [t/0] [t/0] false}]", "0", []string{"one"}},
		"the coordinator lags": {false, "[] [{1 2 [group g] [] true}]", "1", []string{"one", "two"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startNode(t, local.KafkaDev)
			s.createTopic("t", 1)
			topic, err := s.control.Logs(control.PresetStream).Get(within(t), s.context.Tenant, s.context.Namespace, "t")
			must(t, err)
			standby := s.newStandby()
			ledgerFile := filepath.Join(standby.Dir, "standby", "ledger")
			follow := func() []byte {
				must(t, standby.Start(within(t)))
				must(t, standby.CatchUp(within(t)))
				standby.Kill()
				ledger, err := os.ReadFile(ledgerFile)
				must(t, err)
				return ledger[:bytes.LastIndexByte(ledger, '\n')+1]
			}

			p, g := s.rawProducer("p"), s.group("g")
			p.write("t", "one")
			expectCode(t, "TxnOffsetCommit", p.sendOffset(g, "t", 1), nil)
			earlier := follow()
			p.commit()
			p.write("t", "two")
			expectCode(t, "TxnOffsetCommit", p.sendOffset(g, "t", 2), nil)
			p.commit()
			p.write("t", "open")
			ledger := setBack(t, follow(), earlier, func(shard []byte) bool { return bytes.Contains(shard, []byte(topic.ID)) == c.topicLags })
			must(t, os.WriteFile(ledgerFile, ledger, 0o600))

			// The first attempt fails after its corrections, which must not erase the findings.
			obstacle := filepath.Join(standby.Dir, "made")
			must(t, os.WriteFile(obstacle, nil, 0o600))
			if _, err := standby.Promote(within(t)); err == nil {
				t.Fatal("the first promotion was not interrupted")
			}
			must(t, os.Remove(obstacle))
			report, err := standby.Promote(within(t))
			must(t, err)
			if got := fmt.Sprint(report.Offsets, report.Transactions); got != c.report {
				t.Errorf("the report has %s, want %s", got, c.report)
			}

			s.node.Stop()
			must(t, os.RemoveAll(s.node.Dir()))
			must(t, os.Rename(standby.Dir, s.node.Dir()))
			s.node.StartAgain()
			p = s.rawProducer("p")
			p.write("t", "new")
			p.commit()
			s.expectRecords("t", append(c.records, "new")...)
			s.group("g").offsets() // waits for the coordinator
			if got := stableOffset(t, p.socket, "g", "t"); got != c.offset {
				t.Errorf("the group is at %s, want %s", got, c.offset)
			}
		})
	}
}

func (s *server) newStandby() *site.Standby {
	t := s.tb
	standby := &site.Standby{Binary: process.Binary(t), Dir: filepath.Join(t.TempDir(), "b"), Operator: filepath.Join(t.TempDir(), "operator.yaml")}
	t.Cleanup(standby.Kill)
	must(t, control.SaveContext(standby.Operator, &s.context))
	return standby
}

func TestPromotionWithoutALedgerKeepsOffsets(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	expectOffset(t, "produce", s.dial().produce("t", batchOf(noProducer, "consumed")), 0)
	expectCode(t, "commit", s.group("g").commit("t", 0, 1), nil)
	standby := s.newStandby()
	must(t, standby.Start(within(t)))
	must(t, standby.CatchUp(within(t)))
	standby.Kill()
	must(t, os.WriteFile(filepath.Join(standby.Dir, "standby", "ledger"), []byte("damaged\n"), 0o600))
	report, err := standby.Promote(within(t), "--force")
	must(t, err)
	if len(report.Offsets) > 0 {
		t.Errorf("moved offsets back although their records exist: %v", report.Offsets)
	}
}
