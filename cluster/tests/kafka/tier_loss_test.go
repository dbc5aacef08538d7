// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/cluster/local"
	"margay.dev/node"
	"margay.dev/wire/control"
)

func TestConsumersPassAnAcceptedLoss(t *testing.T) { simulate(t, testConsumersPassAnAcceptedLoss) }

func testConsumersPassAnAcceptedLoss(t *testing.T) {
	store := t.TempDir()
	s := startNode(t, local.KafkaDev, func(c *node.Config) { c.Tier.URL = "file://" + store })
	_, err := s.control.ClaimTier(within(t), control.TierClaimRequest{})
	must(t, err)
	s.fillTiered()
	objects, _ := filepath.Glob(filepath.Join(store, "*", "0", "*"))
	must(t, os.Remove(objects[7]))
	c := s.connect()
	defer c.Close()
	lost, err := c.LostObjects(within(t), "t")
	if err != nil || len(lost) != 1 {
		t.Fatalf("the lost objects are %+v: %v", lost, err)
	}
	from, to := int(lost[0].From), int(lost[0].To)
	consumerAt := func(offset int) *kgo.Client {
		return s.franz(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {0: kgo.NewOffset().At(int64(offset))}}))
	}
	stuck := consumerAt(0)
	poll(t, stuck, from)

	must(t, c.AcceptLoss(within(t), "t", lost))
	notices := 0
	pollPastGap := func(consumer *kgo.Client, n int) (records []*kgo.Record) {
		for ctx := within(t); len(records) < n; {
			fetches := consumer.PollFetches(ctx)
			switch err := fetches.Err(); {
			case errors.Is(err, kerr.CorruptMessage), errors.Is(err, kerr.UnknownServerError): // as at the gap of a repair
				notices++
			default:
				must(t, err)
			}
			records = append(records, fetches.Records()...)
		}
		return records
	}
	for name, consumer := range map[string]*kgo.Client{"that waited": stuck, "within the gap": consumerAt(from + 1)} {
		for i, r := range pollPastGap(consumer, archivedRecords-to) {
			if r.Offset != int64(to+i) || !bytes.Equal(r.Value, archivedValue(to+i)) {
				t.Fatalf("a consumer %s got offset %d, want %d", name, r.Offset, to+i)
			}
		}
	}
	if all := pollPastGap(consumerAt(0), archivedRecords-(to-from)); all[from].Offset != int64(to) {
		t.Errorf("offset %d follows the gap, want %d", all[from].Offset, to)
	}
	if notices == 0 {
		t.Error("no consumer was told of the loss")
	}
	if got := s.searchLeader(archivedEpoch + 2990); got < 0 || archivedMillis(int(got)) < archivedEpoch+2990 {
		t.Errorf("a search by timestamp has found offset %d", got)
	}
}
