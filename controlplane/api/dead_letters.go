// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/danielgtaylor/huma/v2"
	"golang.org/x/sync/errgroup"

	"margay.dev/client"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
	"margay.dev/wire/wait"
)

const (
	encodingBase64 = "base64"
	// letterPageBytes ends a page of dead letters early. With one more record of the largest size, the page
	// still fits the REST client's limit.
	letterPageBytes = 1 << 20
	// maxSelectionBody holds over 100,000 ids, so that one action of a user is one request and one audit entry.
	maxSelectionBody = 4 << 20
	// maxCommands is the number of commands that such a request has in flight.
	maxCommands = 16
)

type deadLettersInput struct {
	GroupInput
	PageInput
}

// deadLetter names the encodings of a dead letter's bytes, in the fields that the gateway's records
// have. One decoder then reads both. Go's JSON decoder needs no such fields.
type deadLetter struct {
	control.DeadLetter
	KeyEncoding string         `json:"key_encoding" enum:"base64"`
	Encoding    string         `json:"encoding" enum:"base64" doc:"Of the value"`
	Headers     []recordHeader `json:"headers,omitempty"`
}

type recordHeader struct {
	control.RecordHeader
	Encoding string `json:"encoding" enum:"base64" doc:"Of the value"`
}

func (d dataRoutes) registerDeadLetters() {
	const path = "/{group}/dead-letters"
	op := logOperation("groups", token.Consume) // the manage grant does not allow reading messages
	registerOnLog(d, op("list-dead-letters", http.MethodGet, path, "List a group's dead letters; keys and values are in base64"), listDeadLetters)
	change := func(id, verb, summary string) huma.Operation {
		op := logOperation("groups", token.Consume, token.Manage)(id, http.MethodPost, path+"/"+verb, summary)
		op.Description = "Ids that name no dead letter are ignored. If none names one, the status is 404."
		op.MaxBodyBytes = maxSelectionBody
		return op
	}
	registerOnLog(d, change("redrive-dead-letters", "redrive", "Deliver dead letters again"), redriveDeadLetters)
	registerOnLog(d, change("discard-dead-letters", "discard", "Settle dead letters without delivering them"), discardDeadLetters)
}

func redriveDeadLetters(ctx context.Context, l openLog, in *groupBodyInput[control.Redrive]) (*payload[control.Affected], error) {
	commands, err := parseSelection(ctx, l, in.Body.DeadLetterSelection)
	if err != nil {
		return nil, err
	}
	rate := in.Body.Rate
	if rate > 0 {
		rate = max(rate/len(commands), 1) // the rates of concurrent commands add up
	}
	return changeDeadLetters(ctx, commands, func(ids []client.MessageID) (uint64, error) {
		return l.group(in.Group).Redrive(ctx, client.RedriveOptions{Messages: ids, All: in.Body.All, Rate: rate})
	})
}

func discardDeadLetters(ctx context.Context, l openLog, in *groupBodyInput[control.DeadLetterSelection]) (*payload[control.Affected], error) {
	commands, err := parseSelection(ctx, l, in.Body)
	if err != nil {
		return nil, err
	}
	return changeDeadLetters(ctx, commands, func(ids []client.MessageID) (uint64, error) {
		if in.Body.All {
			return l.group(in.Group).DiscardAll(ctx)
		}
		return l.group(in.Group).Discard(ctx, ids...)
	})
}

// changeDeadLetters calls change for each command, and notes the total in the audit entry. A shard refuses a
// command whose dead letters have all left. That must neither stop the other commands nor hide their count.
func changeDeadLetters(
	ctx context.Context, commands [][]client.MessageID, change func([]client.MessageID) (uint64, error),
) (*payload[control.Affected], error) {
	var (
		total    atomic.Uint64
		notFound atomic.Pointer[code.Error]
		running  errgroup.Group
	)
	running.SetLimit(maxCommands)
	for _, ids := range commands {
		running.Go(func() error {
			n, err := change(ids)
			total.Add(n)
			wait.Progress(ctx)
			if len(ids) > 0 && errors.Is(err, code.NotFound) {
				notFound.Store(code.From(err))
				return nil
			}
			return err
		})
	}
	err, count := running.Wait(), total.Load()
	of(ctx).note("count", strconv.FormatUint(count, 10))
	switch {
	case err != nil && count > 0:
		return nil, code.New(code.From(err).Code, "%d dead letters were changed, but not all: %w", count, err).WithClass(code.ClassUnknown)
	case err != nil:
		return nil, err
	case count == 0 && notFound.Load() != nil:
		return nil, notFound.Load()
	}
	return respond(control.Affected{Count: count}, nil)
}

// parseSelection splits the ids into commands that each go to one shard. For "all", it returns one command
// without ids.
func parseSelection(ctx context.Context, l openLog, s control.DeadLetterSelection) (commands [][]client.MessageID, _ error) {
	if s.IDs != nil && len(s.IDs) == 0 { // also with "all": the caller's list may have selected nothing
		return nil, code.New(code.BadRequest, `"ids" is empty: list some dead letters, or send only "all": true`)
	}
	if s.All == (len(s.IDs) > 0) {
		return nil, code.New(code.BadRequest, `select dead letters with either "ids" or "all": true`)
	}
	if s.All {
		return [][]client.MessageID{nil}, nil
	}
	ids, err := client.Internal.MessageIDs(ctx, l.queue(), s.IDs)
	if err != nil {
		return nil, err
	}
	byShard := map[uint32][]client.MessageID{}
	for _, id := range ids {
		byShard[id.Shard] = append(byShard[id.Shard], id)
	}
	for _, own := range byShard {
		commands = slices.AppendSeq(commands, slices.Chunk(own, wire.MaxCommandOffsets))
	}
	return commands, nil
}

func listDeadLetters(ctx context.Context, l openLog, in *deadLettersInput) (*payload[control.Page[deadLetter]], error) {
	var opts []client.FindOption
	if in.Cursor != "" {
		id, err := client.ParseMessageID(in.Cursor)
		if err != nil {
			return nil, err
		}
		opts = append(opts, client.AfterMessage(id))
	}
	page, size := control.Page[deadLetter]{Items: []deadLetter{}}, 0
	for m, err := range l.group(in.Group).DeadLetters(ctx, opts...) {
		if err != nil {
			return nil, err
		}
		if n := len(page.Items); n == in.Limit || size >= letterPageBytes {
			page.Next = page.Items[n-1].ID
			break
		}
		letter := deadLetter{
			ID: m.ID().String(), Key: m.Key, Value: m.Value, Appended: m.AppendTime.UTC(), Since: m.Since.UTC(),
			Attempts: m.Attempts, Reason: client.Internal.ReasonName(m.Reason), Error: m.Error,
			KeyEncoding: encodingBase64, Encoding: encodingBase64,
		}
		size += len(m.Key) + len(m.Value)
		for _, h := range m.Headers {
			letter.Headers = append(letter.Headers, recordHeader{control.RecordHeader(h), encodingBase64})
			size += len(h.Key) + len(h.Value)
		}
		page.Items = append(page.Items, letter)
	}
	return respond(page, nil)
}
