// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func TestImportSourceIsSetOnlyAtCreation(t *testing.T) {
	simulate(t, testImportSourceIsSetOnlyAtCreation)
}

func testImportSourceIsSetOnlyAtCreation(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("plain", 1)
	c := s.dial()
	expectCode(t, "set later", c.edit("plain", kmsg.IncrementalAlterConfigOpSet, importing), kerr.InvalidConfig)
	expectCode(t, "a malformed source", c.createWith("t", control.KafkaImportSource+"=a;b").ErrorCode, kerr.InvalidConfig)
	streams := s.control.Logs(control.PresetStream)
	_, patched := streams.Update(within(t), "default", "default", "plain", 0, control.LogPatch{ImportSource: new(importedFrom)})
	_, misplaced := streams.Create(within(t), "default", "default", control.LogSpec{Name: "t", KafkaConfigs: new(importing)})
	if !errors.Is(patched, code.BadRequest) || !errors.Is(misplaced, code.BadRequest) {
		t.Errorf("through REST: got %v and %v, want refusals", patched, misplaced)
	}

	s.createImported(1)
	expectCode(t, "another source", c.edit("t", kmsg.IncrementalAlterConfigOpSet, importing+"2"), kerr.InvalidConfig)
	expectCode(t, "a replacement without it", c.replace(2, replaceRequest("t", "segment.bytes=8192")), kerr.InvalidConfig)
	expectCode(t, "a replacement with it", c.replace(2, replaceRequest("t", importing+" segment.bytes=8192")), nil)
	_, err := streams.Set(within(t), "default", "default", control.LogSpec{Name: "t"})
	must(t, err)
	s.node.Stop()
	s.node.StartAgain()
	c = s.dial()
	if got := c.configs("t")[control.KafkaImportSource]; got != importedFrom {
		t.Errorf("the source is described as %q", got)
	}
	c.expectOverrides("t", "") // those that MirrorMaker would copy
	if d := s.settings(control.PresetStream, "t"); d.ImportSource != importedFrom || d.KafkaConfigs != "" {
		t.Errorf("the log has the source %q and the configs %q", d.ImportSource, d.KafkaConfigs)
	}

	c.finishImport()
	if got, described := c.configs("t")[control.KafkaImportSource]; described {
		t.Errorf("the deleted source is described as %q", got)
	}
	expectCode(t, "set again", c.edit("t", kmsg.IncrementalAlterConfigOpSet, importing), kerr.InvalidConfig)
	const exported = `{"tenants": [{"name": "default", "namespaces": [{"name": "default", "streams": [{"name": "t", "import_source": %q}]}]}]}`
	var m control.Manifest
	must(t, json.Unmarshal(fmt.Appendf(nil, exported, importedFrom), &m))
	_, err = s.control.Tenancy().Apply(within(t), m, "")
	if d := s.settings(control.PresetStream, "t"); err != nil || d.ImportSource != "" {
		t.Errorf("after a manifest from before the cut-over, the source is %q: %v", d.ImportSource, err)
	}
}

func TestImportStoresNothingTwice(t *testing.T) {
	simulate(t, testImportStoresNothingTwice)
}

func testImportStoresNothingTwice(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createImported(1)
	c := s.dial()
	c.importAt(0, 0)
	c.importAt(0, 6, 1, 2, 4)
	c.importAt(0, 6, 1, 2, 4)
	c.importAt(0, 8, 1, 2, 4, 6, 7)
	c.importAt(6, 12, 6, 7, 8, 10) // the end is inside its first run
	c.importAt(12, 12)
	for _, wrong := range [][]int64{{0, 6, 1, 2, 4}, {13, 20, 13, 15}, {11, 11}, {13, 13}, {13, 20}} {
		got := c.sendProduce(importRequest(wrong[0], wrong[1], sparseBatch(nil, wrong[2:]...)))
		if got.ErrorCode != kerr.OutOfOrderSequenceNumber.Code || got.BaseOffset != 12 {
			t.Errorf("%v: got %v with the end %d", wrong, kerr.ErrorForCode(got.ErrorCode), got.BaseOffset)
		}
	}
	c.expectPartition(12, 1, 2, 4, 6, 7, 8, 10)
}

func TestQuotaDelaysPipelinedImports(t *testing.T) {
	simulate(t, testQuotaDelaysPipelinedImports)
}

func testQuotaDelaysPipelinedImports(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createImported(1)
	_, err := s.control.Tenancy().SetQuota(within(t), defaultUser+"/t", 0, control.Quota{RecordsIn: 200})
	must(t, err)
	const requests, size = 4, 300
	var offsets []int64
	for offset := range int64(requests * size) {
		if offset%size < 100 || offset%2 == 0 { // a run that overdraws the quota, and a hundred short ones
			offsets = append(offsets, offset)
		}
	}
	c, began := s.dial(), time.Now()
	for i := range int64(requests) {
		c.send(9, importRequest(i*size, (i+1)*size, sparseBatch(nil, offsets[i*200:(i+1)*200]...)))
	}
	for i := range int64(requests) {
		expectOffset(t, "import", c.receive(produceRequest("", nil)).(*kmsg.ProduceResponse).Topics[0].Partitions[0], i*size)
	}
	// Runs that follow a refused one must cost neither quota nor a pause each.
	if took := time.Since(began); took < 2*time.Second || (hasBuildTag("synctests") && took > 4500*time.Millisecond) {
		t.Errorf("the quota allowed 800 records in %v", took)
	}
	c.expectPartition(requests*size, offsets...)
}

func TestImportTakesABatchOfManyRuns(t *testing.T) {
	simulate(t, testImportTakesABatchOfManyRuns)
}

func testImportTakesABatchOfManyRuns(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createImported(1, "max.message.bytes", "100", "message.timestamp.before.max.ms", "1")
	var offsets []int64
	for i := range int64(17_000) { // more than the listener sends at once
		offsets = append(offsets, 2*i)
	}
	c := s.dial()
	c.importAt(0, 34_000, offsets...)
	c.expectPartition(34_000, offsets...)
}

func TestImportRefusesAWholeInvalidRequest(t *testing.T) {
	simulate(t, testImportRefusesAWholeInvalidRequest)
}

func testImportRefusesAWholeInvalidRequest(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createImported(1, "cleanup.policy", "compact", "message.timestamp.type", "LogAppendTime")
	keyed := func(offset int64, r *kmsg.Record) {
		if offset != 7 {
			r.Key = r.Value
		}
	}
	c, good := s.dial(), sparseBatch(keyed, 2, 5)
	withLeaderAck := importRequest(0, 9, good)
	withLeaderAck.Acks = 1
	inTransaction := kmsg.RecordBatch{Magic: 2, Attributes: 1 << 4, NumRecords: 1}
	for what, tc := range map[string]struct {
		request *kmsg.ProduceRequest
		want    *kerr.Error
	}{
		"an empty tag":            {taggedRequest([]byte{}, good), kerr.InvalidRequest},
		"a range that descends":   {importRequest(9, 0, nil), kerr.InvalidRequest},
		"an end that is too high": {importRequest(0, 1<<62+1, nil), kerr.InvalidRequest},
		"a record after the end":  {importRequest(0, 5, good), kerr.InvalidRequest},
		"a record before":         {importRequest(3, 9, good), kerr.InvalidRequest},
		"a repeated offset":       {importRequest(0, 9, sparseBatch(keyed, 2, 5, 5)), kerr.InvalidRequest},
		"acks=1":                  {withLeaderAck, kerr.InvalidRequest},
		"a transaction":           {importRequest(0, 9, sealBatch(inTransaction)), kerr.InvalidRecord},
		"another source":          {taggedRequest(importTag(0, 9, "other/topic"), good), kerr.InvalidConfig},
	} {
		expectCode(t, what, c.sendProduce(tc.request).ErrorCode, tc.want)
	}
	got := c.sendProduce(importRequest(0, 9, sparseBatch(keyed, 2, 5, 7, 8)))
	if got.ErrorCode != kerr.InvalidRecord.Code || len(got.ErrorRecords) != 1 || got.ErrorRecords[0].RelativeOffset != 2 {
		t.Errorf("a record without a key: got %+v", got)
	}
	c.expectPartition(0)
	c.importBatch(0, 9, sparseBatch(keyed, 2, 5, 8))
	c.expectPartition(9, 2, 5, 8)
}

func TestImportNeedsTheGrantManage(t *testing.T) {
	simulate(t, testImportNeedsTheGrantManage)
}

func testImportNeedsTheGrantManage(t *testing.T) {
	s := startNode(t, local.KafkaTLS)
	s.createImported(1)
	for i, tc := range []struct {
		actions []token.Action
		want    *kerr.Error
	}{
		{[]token.Action{token.Publish}, kerr.TopicAuthorizationFailed},
		{[]token.Action{token.Manage}, kerr.TopicAuthorizationFailed},
		{[]token.Action{token.Publish, token.Manage}, nil},
	} {
		c := s.dial()
		expectCode(t, "log in", c.login(defaultUser, s.newKey(fmt.Sprint("key", i), grant("t", tc.actions...))), nil)
		expectCode(t, fmt.Sprint(tc.actions), c.sendProduce(importRequest(0, 9, sparseBatch(nil, 3))).ErrorCode, tc.want)
	}
}

func TestProducersWaitForTheEndOfAnImport(t *testing.T) {
	simulate(t, testProducersWaitForTheEndOfAnImport)
}

func testProducersWaitForTheEndOfAnImport(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createImported(1)
	c := s.dial()
	expectCode(t, "a plain batch", c.produce("t", batchOf(noProducer, "x")).ErrorCode, kerr.NotEnoughReplicas)

	results := make(chan error, 2)
	idempotent, transactional := s.franz(kgo.DefaultProduceTopic("t")), s.franz(kgo.DefaultProduceTopic("t"), kgo.TransactionalID("p"))
	must(t, transactional.BeginTransaction())
	for _, p := range []*kgo.Client{idempotent, transactional} {
		p.Produce(within(t), kgo.StringRecord("new"), func(_ *kgo.Record, err error) { results <- err })
	}
	time.Sleep(3 * time.Second)
	if len(results) > 0 {
		t.Fatalf("a producer has not waited: %v", <-results)
	}
	c.importAt(0, 10, 3, 4)
	c.finishImport()
	must(t, errors.Join(<-results, <-results, transactional.EndTransaction(within(t), kgo.TryCommit)))
	if got := s.fetch("t", 4); got[1].Offset != 4 || got[2].Offset != 10 || got[3].Offset != 11 {
		t.Errorf("the new records have the offsets %d and %d", got[2].Offset, got[3].Offset)
	}
	expectCode(t, "a late import", c.sendProduce(importRequest(12, 13, sparseBatch(nil, 12))).ErrorCode, kerr.InvalidConfig)
}

func TestImportFillsAddedPartitions(t *testing.T) {
	simulate(t, testImportFillsAddedPartitions)
}

func testImportFillsAddedPartitions(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createImported(1)
	c := s.dial()
	c.importAt(0, 3, 1)
	expectCode(t, "add", s.createPartitions(growRequest("t", 2)), nil)
	expectCode(t, "a plain batch", c.produce("t", batchOf(noProducer, "x")).ErrorCode, kerr.NotEnoughReplicas)
	r := importRequest(3, 6, sparseBatch(nil, 4))
	added := importRequest(0, 30, sparseBatch(func(_ int64, r *kmsg.Record) { r.Key = r.Value }, 20, 22, 24)).Topics[0].Partitions[0]
	added.Partition = 1
	r.Topics[0].Partitions = append(r.Topics[0].Partitions, added)
	for _, p := range c.call(9, r).(*kmsg.ProduceResponse).Topics[0].Partitions {
		expectCode(t, messageOf(p), p.ErrorCode, nil)
	}
	c.expectPartition(6, 1, 4)
	consumer := s.franz(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {1: kgo.NewOffset().AtStart()}}))
	expectImported(t, poll(t, consumer, 3), 0, []int64{20, 22, 24})
}

func TestRepairStopsAnImport(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createImported(1, "segment.bytes", "4096")
	c := s.dial()
	large := func(_ int64, r *kmsg.Record) { r.Value = make([]byte, 1500) }
	for offset := int64(0); offset < 24; offset += 2 {
		c.importBatch(offset, offset+2, sparseBatch(large, offset))
	}
	s.node.Stop()
	segments, err := filepath.Glob(filepath.Join(s.node.Dir(), "shards", "*", "0", "*.seg"))
	must(t, err)
	must(t, os.Remove(segments[1]))
	operator.Run(t, s.context, 0, "log", "repair", filepath.Dir(segments[1]), "--accept-loss")
	s.node.StartAgain()

	c = s.dial()
	end := c.listOffset("t", -1)
	for _, expected := range []int64{end, end - 1} { // the second would pass for a retry
		got := c.sendProduce(importRequest(expected, end, nil))
		expectCode(t, messageOf(got), got.ErrorCode, kerr.UnknownProducerID)
	}
}
