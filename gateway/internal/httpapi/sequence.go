// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"bytes"
	"context"
	"encoding/hex"
	"net/http"
	"strconv"
	"strings"
	"time"

	"margay.dev/client"
	"margay.dev/wire"
	"margay.dev/wire/control"
)

// Sequenced holds the parameters of a caller that numbers its writes. Shards then remember the caller
// instead of an id for each record.
type Sequenced struct {
	Sequence string   `query:"sequence" maxLength:"4096" doc:"The number of the write, from 1. Idempotency-Key is then the producer's secret: 32 random hexadecimal digits. With each, one number for each line, separated by commas"`
	Shards   int      `query:"shards" minimum:"0" maximum:"1024" doc:"With sequence: the last Margay-Shards that the log has returned. It must not change while the write is in doubt"`
	Doubt    duration `query:"doubt" doc:"With sequence: the time since the first attempt, if an earlier attempt may be stored. It must rise with each attempt"`
}

// outcomes is the response to a request whose lines are unrelated writes.
type outcomes struct {
	Results []outcome `json:"results" doc:"One for each line. If any has an error, the status is 207"`
}

type outcome struct {
	Shard     uint32                   `json:"shard"`
	Offset    uint64                   `json:"offset"`
	Duplicate bool                     `json:"duplicate" doc:"An earlier attempt had stored the record"`
	Ticket    string                   `json:"ticket,omitempty" doc:"Only for a call: names it in a request for its outcome"`
	Error     *control.ProblemDocument `json:"error,omitempty" doc:"If it is present, the other fields mean nothing"`
}

// attempts returns one attempt for each of the request's sequences, or nil if it has none.
func (c *call) attempts(in Sequenced) ([]client.Attempt, error) {
	key, err := c.idempotencyKey()
	switch {
	case err != nil:
		return nil, err
	case in.Sequence == "" && in != Sequenced{}:
		return nil, badRequest("shards and doubt require a sequence")
	case in.Sequence == "":
		return nil, nil
	case in.Doubt.value < 0:
		return nil, badRequest("doubt is negative")
	}
	a := client.Attempt{Shards: in.Shards, Doubt: in.Doubt.value, Transit: time.Since(c.began)}
	if sent, err := strconv.ParseInt(c.r.Header.Get(sentHeader), 10, 64); err == nil && a.Doubt == 0 {
		a.Transit = max(a.Transit, time.Since(time.UnixMilli(sent))) // a retry may have overtaken the headers too
	}
	a.FenceCopies = c.r.Header.Get(sentHeader) != "" // a caller from before that header may repeat a refused attempt
	secret, err := hex.DecodeString(key)
	if copy(a.Producer[:], secret); err != nil || len(secret) != len(a.Producer) || a.Producer == [16]byte{} {
		return nil, badRequest("with a sequence, Idempotency-Key is the producer's secret: want 32 random hexadecimal digits")
	}
	attempts := make([]client.Attempt, 0, strings.Count(in.Sequence, ",")+1)
	for text := range strings.SplitSeq(in.Sequence, ",") {
		n, err := strconv.ParseUint(text, 10, 63)
		if err != nil || n <= a.Sequence {
			return nil, badRequest("sequence %.40q: want rising whole numbers from 1", text)
		}
		a.Sequence = n
		attempts = append(attempts, a)
	}
	if a.Sequence-attempts[0].Sequence >= wire.ExternalSpan {
		return nil, badRequest("the sequences of a request must differ by less than %d", wire.ExternalSpan)
	}
	return attempts, nil
}

// oneAttempt returns the attempt of a write to a cache, or nil if it has no sequence.
func (c *call) oneAttempt(in Sequenced) (*client.Attempt, error) {
	attempts, err := c.attempts(in)
	switch len(attempts) {
	case 0:
		return nil, err
	case 1:
		return &attempts[0], nil
	}
	return nil, badRequest("a write to a cache takes one sequence")
}

// publishSequenced stores the records as one write.
func publishSequenced(ctx context.Context, c *call, a client.Attempt, records []client.Record) ([]client.BatchAck, error) {
	writes := []client.ExternalWrite{{Attempt: a, Records: records}}
	c.session.external(c.log).Publish(ctx, writes)
	return writes[0].Acks, writes[0].Err
}

// duplicatesIn returns the number of records that an earlier attempt had stored.
func duplicatesIn(acks []client.BatchAck) (n int) {
	for _, a := range acks {
		if a.Duplicate {
			n += len(a.Records)
		}
	}
	return n
}

// publishUnrelated stores each line as a write of its own. A malformed line fails alone.
func publishUnrelated(ctx context.Context, c *call, defaults *client.Record, attempts []client.Attempt) error {
	lines := bytes.SplitN(bytes.TrimRight(c.body, "\r\n"), []byte("\n"), len(attempts)+1)
	if len(lines) != len(attempts) {
		return badRequest("with each, the body must have one line for each of the %d sequences", len(attempts))
	}
	var (
		d       = lineDecoder{waited: time.Since(c.began)}
		records = make([]client.Record, len(lines))
		errs    = make([]error, len(lines))
		writes  = make([]client.ExternalWrite, 0, len(lines))
	)
	for i, text := range lines {
		records[i] = *defaults
		if err := d.decode(bytes.TrimSpace(text), &records[i]); err != nil {
			errs[i] = badRequest("%.300s", err)
			continue
		}
		writes = append(writes, client.ExternalWrite{Attempt: attempts[i], Records: records[i : i+1]})
	}
	c.session.external(c.log).Publish(ctx, writes)
	status, results := http.StatusOK, make([]outcome, len(lines))
	for i, err := range errs {
		if err == nil {
			w := &writes[0]
			writes = writes[1:]
			if err = w.Err; err == nil {
				a := w.Acks[0].Ack
				results[i] = outcome{Shard: a.Shard, Offset: a.Offset, Duplicate: a.Duplicate, Ticket: ticketOf(a)}
				continue
			}
		}
		c.calling = client.Internal.IsCall(&records[i])
		status, results[i].Error = http.StatusMultiStatus, c.problem(err)
	}
	return c.encode(status, jsonType, outcomes{results})
}
