// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/client"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const (
	publishOperation = "publish-records"
	pushOperation    = "push-messages"
)

// RecordParameters describe a record whose value is the body.
type RecordParameters struct {
	Key      string    `query:"key" doc:"The record's key, which selects its shard"`
	ShardKey string    `query:"shard_key" doc:"Selects the shard instead of the key; it is not stored"`
	Headers  []string  `query:"header,explode" doc:"A header of the record, as NAME:VALUE"`
	TTL      recordTTL `query:"ttl" doc:"Lifetime of the record, such as 1h; none or 0s for no expiry. The default is a cache's TTL, otherwise none"`
	Delay    duration  `query:"delay" doc:"Time before consumer groups receive the record"`
	At       string    `query:"at" doc:"When consumer groups receive the record, in RFC 3339, instead of a delay"`
	Priority int       `query:"priority" minimum:"0" maximum:"9" doc:"Groups deliver higher ones first"`
	Calling
}

type publishInput struct {
	LogPath
	Sequenced
	RecordParameters
	IfVersion      string `query:"if_version" doc:"Store the record only if its key has this version, which is its latest offset plus one; 0 for a missing key"`
	Each           bool   `query:"each" doc:"Makes each NDJSON line a write of its own, with its own sequence and result"`
	IdempotencyKey string `header:"Idempotency-Key" maxLength:"255" doc:"Repeats within the log's dedup window are stored once; bodies are not compared"`
	Prefer         string `header:"Prefer" doc:"With return=representation, the response to a batch has its ids"`
}

type ack struct {
	Shard     uint32 `json:"shard"`
	Offset    uint64 `json:"offset"`
	Duplicate bool   `json:"duplicate" doc:"An earlier attempt had stored the record"`
	Ticket    string `json:"ticket,omitempty" doc:"Only for a call: names it in a request for its outcome"`
}

// ticketOf returns the ticket of a stored record, or "" unless it is a call.
func ticketOf(a client.Ack) string {
	if a.LogTag == 0 {
		return ""
	}
	return a.Ticket().String()
}

type batchAck struct {
	Count      int      `json:"count" doc:"Records acknowledged, including duplicates"`
	Duplicates int      `json:"duplicates" doc:"Records that an earlier attempt had stored"`
	IDs        []string `json:"ids,omitempty" doc:"SHARD/OFFSET of each record, if the request prefers them"`
	Tickets    []string `json:"tickets,omitempty" doc:"The ticket of each record, if they are calls"`
}

func (g *Gateway) registerPublish() {
	for _, o := range []operation{
		{id: publishOperation, route: "POST /streams/{name}/records", tag: "records", summary: "Publish records"},
		{id: pushOperation, route: "POST /queues/{name}/messages", tag: "messages", summary: "Push messages"},
	} {
		o.description = "The body is the value. As " + ndjsonType + ", each line is a record with the fields " +
			"below, and the parameters are their defaults. If a line is malformed, nothing is stored. " +
			"If a condition fails, the status is 412 and Margay-Version is the key's version."
		o.needs, o.takes = token.Publish, bodies{binaryType: rawBytes(), ndjsonType: line{}}
		o.returns = bodies{jsonType: &huma.Schema{OneOf: []*huma.Schema{g.schemaOf(ack{}), g.schemaOf(batchAck{}), g.schemaOf(outcomes{})}}}
		register(g, o, publish)
	}
}

// record returns a record without its value.
func (in *RecordParameters) record(c *call) (client.Record, error) {
	rec := client.Record{Delay: in.Delay.value, Priority: uint8(in.Priority)}
	in.TTL.apply(&rec)
	if in.At != "" {
		var err error
		if rec.Delay, err = delayUntil(in.At); err != nil {
			return rec, badRequest("at %.40q: %w", in.At, err)
		}
		if c.r.URL.Query().Get("delay") != "" {
			return rec, badRequest("want either delay or at")
		}
	}
	if in.Key != "" {
		rec.Key = []byte(in.Key)
	}
	if in.ShardKey != "" {
		rec.ShardKey = []byte(in.ShardKey)
	}
	for _, h := range in.Headers {
		name, value, ok := strings.Cut(h, ":")
		if !ok || name == "" {
			return rec, badRequest("header %.40q: want NAME:VALUE", h)
		}
		rec.Headers = append(rec.Headers, client.Header{Key: name, Value: []byte(value)})
	}
	if err := in.apply(&rec, time.Since(c.began)); err != nil {
		return rec, badRequest("%w", err)
	}
	return rec, nil
}

// recordTTL is a record's ttl: a duration, or "none".
type recordTTL struct {
	given bool
	value time.Duration // 0 means no expiry
}

func (l *recordTTL) UnmarshalText(text []byte) (err error) {
	*l = recordTTL{given: true}
	if string(text) != "none" {
		l.value, err = control.ParseDuration(string(text))
	}
	return err
}

// apply overrides a cache's default TTL if the lifetime was given.
func (l *recordTTL) apply(rec *client.Record) {
	if l.given {
		*rec = rec.With(lifeOption(l.value))
	}
}

func publish(ctx context.Context, c *call, in *publishInput) error {
	rec, err := in.record(c)
	if err != nil {
		return err
	}
	attempts, err := c.attempts(in.Sequenced)
	if err != nil {
		return err
	}
	c.calling = client.Internal.IsCall(&rec)
	switch lines := isNDJSON(c.r.Header.Get("Content-Type")); {
	case c.hasConditions():
		return badRequest("a publish takes no If-Match or If-None-Match: use the parameter if_version")
	case lines && in.IfVersion != "":
		return badRequest("in NDJSON, if_version is a field of a line, not a parameter")
	case lines && in.ReplyWithin != "": // a line's ttl could not override it
		return badRequest("in NDJSON, reply_within is a field of a line with each=true, not a parameter")
	case in.Each && (!lines || attempts == nil):
		return badRequest("each requires NDJSON, and a sequence for each line")
	case in.Each:
		return publishUnrelated(ctx, c, &rec, attempts)
	case len(attempts) > 1:
		return badRequest("several sequences require each=true")
	case lines:
		return publishLines(ctx, c, &rec, in.IdempotencyKey, attempts)
	case in.IfVersion != "":
		if err := expectVersion(&rec, in.IfVersion); err != nil {
			return badRequest("%w", err)
		}
	}
	rec.Value = c.body
	a, err := publishOne(ctx, c, rec, in.IdempotencyKey, attempts)
	if err != nil {
		return &httpError{error: err, status: c.conflictStatus(err)}
	}
	c.setBareVersion(a.Version())
	return c.ok(ack{a.Shard, a.Offset, a.Duplicate && in.IdempotencyKey != "", ticketOf(a)})
}

func publishOne(ctx context.Context, c *call, rec client.Record, idempotencyKey string, attempts []client.Attempt) (client.Ack, error) {
	if attempts != nil {
		acks, err := publishSequenced(ctx, c, attempts[0], []client.Record{rec})
		if err != nil {
			return client.Ack{}, err
		}
		return acks[0].Ack, nil
	}
	if idempotencyKey != "" {
		deduplicate(&rec, idempotencyKey, 0)
	}
	return c.session.publisher(c.log).Publish(ctx, rec)
}

// delayUntil returns the delay that makes a record due at an RFC 3339 time, or 0 if that has passed.
func delayUntil(text string) (time.Duration, error) {
	at, err := time.Parse(time.RFC3339, spacedZone.ReplaceAllString(text, "$1+$2"))
	if err != nil {
		return 0, errors.New("want an RFC 3339 time with a zone, such as 2030-01-31T09:00:00Z")
	}
	delay := max(time.Until(at), 0)
	if delay > batch.MaxSchedule {
		return 0, fmt.Errorf("want a time within %v", batch.MaxSchedule)
	}
	return delay, nil
}

// prefersIDs reports whether the caller wants a batch's ids. It asks with a header (RFC 7240).
func (c *call) prefersIDs() bool {
	return slices.ContainsFunc(c.r.Header["Prefer"], func(list string) bool {
		return strings.Contains(strings.ToLower(list), "return=representation")
	})
}

// noteID sets the id and the ticket of the record at an index, if the response has them.
func (r *batchAck) noteID(index int, a client.Ack) {
	if r.Tickets != nil {
		r.Tickets[index] = ticketOf(a)
	}
	if r.IDs != nil {
		r.IDs[index] = client.MessageID{Shard: a.Shard, Offset: a.Offset}.String()
	}
}

func (r *batchAck) noteIDs(acks []client.BatchAck) {
	for _, a := range acks {
		for _, index := range a.Records {
			r.noteID(index, a.Ack)
			a.Offset++
		}
	}
}

// expectVersion makes a record conditional.
func expectVersion(rec *client.Record, text string) error {
	version, err := strconv.ParseUint(text, 10, 63)
	switch {
	case err != nil:
		return fmt.Errorf("if_version %.40q: want a whole number, or 0 for a missing key", text)
	case rec.Key == nil:
		return errors.New("if_version requires a key")
	}
	*rec = rec.With(client.IfVersion(version))
	return nil
}

// conflictStatus returns 412 if err is a failed condition, and reports the key's version in a header.
// Otherwise it returns 0.
func (c *call) conflictStatus(err error) int {
	version, _, ok := client.CurrentVersion(err)
	if !ok {
		return 0
	}
	c.setBareVersion(version)
	return http.StatusPreconditionFailed
}

// deduplicate gives the index-th record of a request an id that every gateway derives alike. The id
// covers the record's key, so that callers who write different keys cannot suppress each other's
// records. Records without a key or shard key go to one shard, which keeps them in order.
func deduplicate(rec *client.Record, idempotencyKey string, index int) {
	rec.DedupID = dedupID(fmt.Appendf(nil, "%q %d %s", idempotencyKey, index, rec.Key))
	if rec.Key == nil && rec.ShardKey == nil {
		rec.ShardKey = []byte(idempotencyKey)
	}
}

// lineFailure is the error of the record at an index.
type lineFailure struct {
	index int
	err   error
}

func publishLines(ctx context.Context, c *call, defaults *client.Record, idempotencyKey string, attempts []client.Attempt) error {
	b := lineBatches.Get().(*lineBatch)
	defer b.recycle()
	if err := b.parse(c.body, defaults); err != nil {
		return err
	}
	result := batchAck{Count: len(b.records)}
	if len(b.records) > 0 && client.Internal.IsCall(&b.records[0]) { // then all are
		result.Tickets = make([]string, len(b.records))
	}
	if c.prefersIDs() {
		result.IDs = make([]string, len(b.records))
	}
	var failures []lineFailure
	switch {
	case len(b.records) == 0:
		return badRequest("the body has no records")
	case attempts != nil:
		acks, err := publishSequenced(ctx, c, attempts[0], b.records)
		if len(acks) == 0 {
			return err
		}
		result.Duplicates, failures = duplicatesIn(acks), b.failures(acks)
		result.noteIDs(acks)
	case idempotencyKey != "" && b.conditional:
		return badRequest("if_version needs an atomic batch, and one with an Idempotency-Key is not: " +
			"leave out the header, since a repeated batch fails its condition")
	case idempotencyKey != "":
		if _, err := c.session.client.Info(ctx, c.log); err != nil { // or each record would repeat the lookup
			return err
		}
		failures = publishEach(ctx, c.session.publisher(c.log), b.records, idempotencyKey, &result)
	default:
		acks, err := c.session.publisher(c.log).PublishBatch(ctx, b.records...)
		if len(acks) == 0 {
			return err
		}
		failures = b.failures(acks)
		result.noteIDs(acks)
	}
	if len(failures) > 0 {
		err := batchError(b, failures)
		err.status = cmp.Or(c.conflictStatus(err), err.status)
		return err
	}
	return c.ok(result)
}

// failures lists the records of the shards that failed.
func (b *lineBatch) failures(acks []client.BatchAck) (failures []lineFailure) {
	for _, a := range acks {
		if _, index, ok := client.CurrentVersion(a.Err); ok && index < len(a.Records) {
			e := *code.From(a.Err)
			e.Message = fmt.Sprintf("the condition of line %d failed: %s", b.lines[a.Records[index]], e.Message)
			a.Err = &e
		}
		for i := 0; a.Err != nil && i < len(a.Records); i++ {
			failures = append(failures, lineFailure{a.Records[i], a.Err})
		}
	}
	return failures
}

// publishEach pipelines the records. They share batches, but the leader decides each by its dedup id.
func publishEach(ctx context.Context, p *client.Publisher, records []client.Record, idempotencyKey string, result *batchAck) (failures []lineFailure) {
	futures := make([]client.Future, len(records))
	for i, rec := range records {
		deduplicate(&rec, idempotencyKey, i)
		futures[i] = p.PublishAsync(ctx, rec)
	}
	for i, f := range futures {
		a, err := f.Wait(ctx)
		result.noteID(i, a)
		if err != nil {
			failures = append(failures, lineFailure{i, err})
		} else if a.Duplicate {
			result.Duplicates++
		}
	}
	return failures
}

// batchError reports the failed lines. Its class is unknown unless no record can have been stored.
func batchError(b *lineBatch, failures []lineFailure) *httpError {
	slices.SortFunc(failures, func(x, y lineFailure) int { return cmp.Compare(x.index, y.index) })
	first, stored := *code.From(failures[0].err), len(b.records)-len(failures)
	first.Message = fmt.Sprintf("%d of %d records were acknowledged: %s", stored, len(b.records), first.Message)
	err := &httpError{error: &first}
	if lastingLimit(&first) && stored > 0 {
		err.status = http.StatusConflict // clients repeat an unknown outcome with status 429
	}
	for _, f := range failures {
		e := code.From(f.err)
		if stored > 0 || e.Class == code.ClassUnknown {
			first.Class = code.ClassUnknown
		}
		err.unfenced = err.unfenced || !wire.Fenced(e)
		err.details = append(err.details, control.Problem{Path: fmt.Sprint("line ", b.lines[f.index]), Message: e.Code.Error()})
	}
	return err
}
