// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"context"
	"regexp"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"

	"margay.dev/kafka/importapi"
	"margay.dev/transfer/kafkaimport/records"
	"margay.dev/transfer/kafkaimport/remote"
	"margay.dev/transfer/kafkaimport/rules"
)

// This file finds out why a run stops a topic, for the commands that run in another process.

// diagnose is [Importer.inspectAll], and also finds what only a write reveals. It stores nothing.
func (im *Importer) diagnose(ctx context.Context, p pair) ([]partitionPair, error) {
	all, err := im.inspectAll(ctx, p)
	if err != nil {
		return all, err
	}
	return all, im.retry(ctx, func() error {
		return each(len(all), partitionsAtOnce, func(i int) error { return im.probe(ctx, p, i) })
	})
}

// probe returns why Margay would refuse a partition's next record. A run copies all records before a refused
// one, so that is the record at which it stops.
func (im *Importer) probe(ctx context.Context, p pair, index int) error {
	s, err := im.locate(ctx, p, index)
	if err != nil {
		return err
	}
	source, _ := im.readers(s, s.copyBounds.End, s.sourceBounds.Stable)
	source.maxBytes = tailFetch
	next, err := source.peek(ctx)
	if err != nil {
		return err
	}
	tag := importapi.Probe(p.importedFrom)
	var batch []byte
	if next != nil {
		moved := *next
		moved.Offset = tag.Expected
		batch = records.Encode([]records.Record{moved}, true)
	}
	switch err := im.target.Write(ctx, s.copy, tag, batch); {
	case remote.HasCode(err, importapi.CodeOtherEnd, importapi.CodeNotImporting): // the latter after a concurrent cut-over
		return nil
	case remote.HasCode(err, kerr.KafkaStorageError.Code):
		return stopf("`margay status` has the details, and a running import resumes by itself", "Margay cannot store records in %s: %s", s.copy, remote.Reason(err))
	case next != nil && refusesKey(err):
		return stopf("a running import resumes once you change that setting of the topic", "Margay cannot store offset %d of %s: %s", next.Offset, s.copy, remote.Reason(err))
	case next != nil && refusesRecord(err) && im.acceptsLoss(p.name):
		return nil
	case next != nil && refusesRecord(err):
		return refusedRecord(p, s.copy, *next, err)
	default:
		return repaired(s.copy, err)
	}
}

func refusesRecord(err error) bool {
	return remote.HasCode(err, kerr.InvalidRecord.Code, kerr.MessageTooLarge.Code)
}

// refusesKey reports whether a setting of the copy, such as max_keys, refuses a record until it is changed.
func refusesKey(err error) bool { return remote.HasCode(err, kerr.PolicyViolation.Code) }

// refusedRecord returns the loss of a record that Margay has refused.
func refusedRecord(p pair, at remote.Route, r records.Record, refusal error) *StopError {
	// The listener numbers the record within its request, whose offsets a probe has changed.
	reason := recordPrefix.ReplaceAllString(remote.Reason(refusal), "")
	stop := lost(p.name, "Margay refuses the record at offset %d of %s: %s", r.Offset, at, reason)
	if p.copyCompacted && !r.HasKey() {
		stop.Remedy = "to keep it, delete the topic in Margay, and import it with --topic-config cleanup.policy=delete; " + stop.Remedy
	}
	return stop
}

var recordPrefix = regexp.MustCompile(`^record \d+, at offset \d+: `)

// unaddedLag counts the offsets in the partitions that a copy does not have yet.
func (im *Importer) unaddedLag(ctx context.Context, p pair) (int64, error) {
	var lag atomic.Int64
	first := p.copy.Partitions()
	err := each(p.source.Partitions()-first, partitionsAtOnce, func(i int) error {
		return im.retry(ctx, func() error {
			bounds, err := boundsOf(ctx, im.source, p.partition(first+i))
			if err == nil {
				lag.Add(bounds.End - bounds.Start)
			}
			return err
		})
	})
	return lag.Load(), err
}

// boundsOf finds a partition's leader, and asks it for the bounds.
func boundsOf(ctx context.Context, c *remote.Cluster, p remote.Partition) (rules.Bounds, error) {
	route, err := c.Locate(ctx, p)
	if err != nil {
		return rules.Bounds{}, err
	}
	return c.Bounds(ctx, route)
}
