// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const (
	encodingBase64 = "base64"
	// letterPageBytes ends a page of dead letters early. With one more record of the largest size, the page
	// still fits the REST client's limit.
	letterPageBytes = 1 << 20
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
	op = logOperation("groups", token.Consume, token.Manage)
	registerOnLog(d, op("redrive-dead-letters", http.MethodPost, path+"/redrive", "Deliver dead letters again"),
		func(ctx context.Context, l openLog, in *groupBodyInput[control.Redrive]) (*payload[control.Affected], error) {
			ids, err := parseSelection(ctx, l, in.Body.DeadLetterSelection)
			if err != nil {
				return nil, err
			}
			return affected(l.group(in.Group).Redrive(ctx, client.RedriveOptions{Messages: ids, All: in.Body.All, Rate: in.Body.Rate}))
		})
	registerOnLog(d, op("discard-dead-letters", http.MethodPost, path+"/discard", "Settle dead letters without delivering them"),
		func(ctx context.Context, l openLog, in *groupBodyInput[control.DeadLetterSelection]) (*payload[control.Affected], error) {
			ids, err := parseSelection(ctx, l, in.Body)
			if err != nil {
				return nil, err
			}
			if in.Body.All {
				return affected(l.group(in.Group).DiscardAll(ctx))
			}
			return affected(l.group(in.Group).Discard(ctx, ids...))
		})
}

func affected(n uint64, err error) (*payload[control.Affected], error) {
	return respond(control.Affected{Count: n}, err)
}

func parseSelection(ctx context.Context, l openLog, s control.DeadLetterSelection) ([]client.MessageID, error) {
	if s.All == (len(s.IDs) > 0) {
		return nil, code.New(code.BadRequest, `select dead letters with either "ids" or "all": true`)
	}
	return client.Internal.MessageIDs(ctx, l.queue(), s.IDs)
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
