// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/tap"
	"margay.dev/wire/control"
)

// maxDelayed bounds the delayed messages of a group that a poll examines.
const maxDelayed = 1000

// backlog is the work that the readers have left.
type backlog struct {
	// lags holds each reader that is behind: for a group its messages that are ready or in flight, and otherwise
	// the offsets after its commits. It is zero for a reader that is not listed, which may have nothing to read.
	lags    map[tap.Reader]int64
	dueSoon int // delayed messages that are due within the horizon
	parked  int // failed messages that are due later
}

func (b *backlog) total() (sum int64) {
	for _, lag := range b.lags {
		sum += lag
	}
	return sum
}

// busyGroup returns a group that has messages and a running application.
func (b *backlog) busyGroup(p pulse) (_ tap.Reader, found bool) {
	for r := range b.lags {
		if r.Kind == control.ConsumerGroup && !p.finished[r] {
			return r, true
		}
	}
	return tap.Reader{}, false
}

// describe returns the lags of some readers.
func (b *backlog) describe(readers []tap.Reader) string {
	var parts []string
	for _, r := range readers {
		lag, behind := b.lags[r]
		if behind && lag == 0 {
			parts = append(parts, describeReader(r)+" had committed nothing")
		} else {
			parts = append(parts, fmt.Sprintf("%s had a lag of %d", describeReader(r), lag))
		}
	}
	slices.Sort(parts)
	return strings.Join(parts, ", and ")
}

func describeReader(r tap.Reader) string {
	if r.Kind == control.ConsumerKafka {
		return "the Kafka group " + r.Name
	}
	if r.Kind == control.ConsumerProcessor {
		return "the processor " + r.Name
	}
	return fmt.Sprintf("the %s %s of %s", r.Kind, r.Name, r.Log)
}

// gauge measures backlogs at the trial's node.
type gauge struct {
	api    *control.Client
	client *client.Client
}

// openGauge returns a gauge that the caller must close.
func (t *trial) openGauge(ctx context.Context) (g gauge, err error) {
	if g.api, err = control.NewClient(t.context.Client()); err != nil {
		return g, err
	}
	if g.client, err = client.Internal.Connect(ctx, "", client.WithContext(t.context)); err != nil {
		g.api.Close()
	}
	return g, err
}

func (g gauge) close() {
	g.client.Close()
	g.api.Close()
}

// measure returns the backlog of some readers.
func (g gauge) measure(ctx context.Context, readers []tap.Reader) (b backlog, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var rows []control.ConsumerLag
	for cursor, more := "", true; more; more = cursor != "" {
		page, err := g.api.Consumers(ctx, control.UsageQuery{}, cursor)
		if err != nil {
			return b, fmt.Errorf("measure the lag: %w", err)
		}
		rows, cursor = append(rows, page.Items...), page.Next
	}
	b.lags = map[tap.Reader]int64{}
	for _, r := range readers {
		var listed bool
		var lag int64
		for _, row := range rows {
			inLog := r.Log == "" || r.Log == tap.ShortName(row.Log) || r.Log == row.KafkaName
			if row.Kind != r.Kind || row.Name != r.Name || !inLog || row.Paused {
				continue
			}
			listed = true
			lag += max(0, row.Lag-row.Delayed) + row.Uncommitted
			if err := b.addDelayed(ctx, g.client, row); err != nil {
				return b, fmt.Errorf("measure the lag: %w", err)
			}
		}
		// A Kafka group is listed only once it has committed, or while it has partitions.
		// A processor is listed only once it has copied its position.
		unlisted := !listed && (r.Kind == control.ConsumerKafka || r.Kind == control.ConsumerProcessor)
		if lag > 0 || unlisted {
			b.lags[r] = lag
		}
	}
	return b, nil
}

// addDelayed counts a group's delayed messages.
func (b *backlog) addDelayed(ctx context.Context, c *client.Client, row control.ConsumerLag) error {
	if row.Delayed == 0 {
		return nil
	}
	var found int64
	for m, err := range c.Queue(row.Log).Find(ctx, client.OfGroup(row.Name), client.InState(client.Delayed)) {
		switch {
		case err != nil:
			return err
		case time.Until(m.Due) < horizon:
			b.dueSoon++
		case m.Attempts > 0:
			b.parked++
		}
		if found++; found == maxDelayed {
			return nil
		}
	}
	if found < row.Delayed { // the others have just become due
		b.dueSoon++
	}
	return nil
}
