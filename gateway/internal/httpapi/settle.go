// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"time"
	"unicode/utf8"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// maxSettlements is the most items in a batch. It equals the most messages of one receive.
const maxSettlements = 1000

// settlement is one item of a batch.
type settlement struct {
	Receipt  string           `json:"receipt" doc:"From a receive at the same gateway"`
	Action   string           `json:"action" enum:"ack,nack,reject,release,postpone,extend,reply,error"`
	Delay    control.Duration `json:"delay,omitempty" doc:"With nack: time before redelivery; the default is the group's backoff. With postpone: the same, and the default is none"`
	Reason   string           `json:"reason,omitempty" doc:"With nack or reject: kept with the dead letter, up to 256 bytes"`
	By       control.Duration `json:"by,omitempty" doc:"With extend: time from now, up to 12h; the default is the group's ack wait"`
	Value    *string          `json:"value,omitempty" doc:"With reply: the reply, up to 1 MiB. A larger one fails as too_large, and leaves its message unsettled"`
	Encoding string           `json:"encoding,omitempty" doc:"With reply: text or base64"`
	Type     string           `json:"type,omitempty" doc:"With error: what callers distinguish errors by, up to 128 bytes without control characters. The default is error"`
	Message  string           `json:"message,omitempty" doc:"With error: its text, of which 4 KiB are kept"`

	reply []byte // the decoded Value
}

type settlementList struct {
	Items []settlement `json:"items" nullable:"false" maxItems:"1000"`
}

type settledCount struct {
	Count int `json:"count" doc:"Items that took effect"`
}

func (s *settlement) check() error {
	switch s.Action {
	case "ack", "reply", "error", "nack", "reject", "release", "postpone", "extend":
	default:
		return fmt.Errorf("action %.40q: want ack, reply, error, nack, reject, release, postpone or extend", s.Action)
	}
	switch {
	case s.Receipt == "":
		return errors.New("the receipt is missing")
	case s.Delay != 0 && s.Action != "nack" && s.Action != "postpone":
		return errors.New("delay applies only to nack and postpone")
	case s.Reason != "" && s.Action != "nack" && s.Action != "reject":
		return errors.New("reason applies only to nack and reject")
	case s.By != 0 && s.Action != "extend":
		return errors.New("by applies only to extend")
	case s.Value == nil && s.Action == "reply":
		return errors.New("a reply needs a value")
	case (s.Value != nil || s.Encoding != "") && s.Action != "reply":
		return errors.New("value and encoding apply only to reply")
	case (s.Type != "" || s.Message != "") && s.Action != "error":
		return errors.New("type and message apply only to error")
	case s.Type != "" && !batch.ValidErrorType(s.Type):
		return fmt.Errorf("type %.40q: want at most %d bytes without control characters", s.Type, batch.MaxErrorType)
	case s.Delay < 0 || time.Duration(s.Delay) > batch.MaxSchedule:
		return fmt.Errorf("delay must be from 0s to %v", batch.MaxSchedule)
	case s.By < 0 || time.Duration(s.By) > batch.MaxAckWait:
		return fmt.Errorf("by must be from 0s to %v", batch.MaxAckWait)
	}
	return nil
}

// prepare checks an item, and decodes its reply. isText is whether the whole body is UTF-8.
func (s *settlement) prepare(isText bool) (err error) {
	if err := s.check(); err != nil || s.Value == nil {
		return err
	}
	if !isText { // the JSON decoder has replaced the other bytes
		return errors.New("the body is not UTF-8: use base64 for a binary reply")
	}
	s.reply, err = decodeBytes([]byte(*s.Value), s.Encoding)
	s.Value = nil
	return err
}

func parseSettlements(body []byte) ([]settlement, error) {
	var list settlementList
	count := 0
	// Decoding stops at the first item too many, so that a body of many tiny ones is refused cheaply.
	limit := json.UnmarshalFromFunc(func(*jsontext.Decoder, *settlement) error {
		if count++; count > maxSettlements {
			return code.TooLarge
		}
		return errors.ErrUnsupported // selects the default decoding
	})
	switch err := decodeJSON(body, &list, json.WithUnmarshalers(limit)); {
	case errors.Is(err, code.TooLarge):
		return nil, code.New(code.TooLarge, "the body exceeds the limit of %d items; nothing was settled", maxSettlements)
	case err != nil:
		return nil, badRequest("the body is not a list of settlements: %.300s; nothing was settled", err)
	case list.Items == nil:
		return nil, badRequest(`want a body such as {"items": [{"receipt": "R", "action": "ack"}]}; nothing was settled`)
	}
	isText, seen := utf8.Valid(body), map[string]bool{}
	for i := range list.Items {
		s := &list.Items[i]
		if seen[s.Receipt] {
			return nil, badRequest("items[%d]: the receipt is repeated; nothing was settled", i)
		}
		seen[s.Receipt] = true
		if err := s.prepare(isText); err != nil {
			return nil, badRequest("items[%d]: %.300s; nothing was settled", i, err)
		}
	}
	return list.Items, nil
}

func settleBatch(ctx context.Context, c *call, in *GroupPath) error {
	items, err := parseSettlements(c.body)
	if err != nil {
		return err
	}
	receipts, results := make([]*receipt, len(items)), make([]error, len(items))
	for i, s := range items {
		receipts[i], results[i] = c.receipt(in.Group, s.Receipt)
	}
	// Authorize every item before any takes effect.
	if err := c.authorizeBorrowed(ctx, receipts...); err != nil {
		return err
	}
	// Begin all settlements before waiting for any, so that they share frames and flushes.
	waits := make([]func(context.Context) error, len(items))
	for i, r := range receipts {
		if r != nil {
			waits[i] = items[i].begin(ctx, r)
		}
	}
	for i, wait := range waits {
		if wait == nil {
			continue
		}
		if err := wait(ctx); err != nil {
			results[i] = claimError(err)
		} else if items[i].Action != "extend" {
			c.g.receipts.Delete(items[i].Receipt)
		}
	}
	if err := settlementError(results); err != nil {
		return err
	}
	return c.ok(settledCount{len(items)})
}

// begin starts the settlement. The caller must call the result, which waits for the outcome.
func (s *settlement) begin(ctx context.Context, r *receipt) func(context.Context) error {
	switch s.Action {
	case "ack":
		return r.message.AckAsync().Wait
	case "reply":
		return r.message.ReplyAsync(s.reply).Wait
	case "error":
		return r.message.ReplyErrorAsync(s.Type, s.Message).Wait
	case "nack":
		return r.message.NackAsync(time.Duration(s.Delay), s.Reason).Wait
	case "postpone":
		return r.message.PostponeAsync(time.Duration(s.Delay)).Wait
	case "reject":
		return r.message.RejectAsync(s.Reason).Wait
	}
	result := make(chan error, 1)
	go func() { // the client has no asynchronous form of these; both return when ctx ends
		if s.Action == "release" {
			result <- r.message.Release(ctx)
		} else {
			result <- r.extend(ctx, time.Duration(s.By))
		}
	}()
	return func(context.Context) error { return <-result }
}

// settlementError lists the items that failed, or returns nil if none did. An item that may have taken
// effect is listed as outcome_unknown. The class is unknown unless no item can have taken effect.
func settlementError(results []error) error {
	var cause *code.Error
	var details []control.Problem
	for i, err := range results {
		if err == nil {
			continue
		}
		e := code.From(err)
		message := e.Code.Error()
		if e.Class == code.ClassUnknown {
			message = code.OutcomeUnknown.Error()
		}
		if cause == nil || (e.Class == code.ClassUnknown && cause.Class != code.ClassUnknown) {
			cause = e
		}
		details = append(details, control.Problem{Path: fmt.Sprintf("items[%d]", i), Message: message})
	}
	if cause == nil {
		return nil
	}
	summary, confirmed := *cause, len(results)-len(details)
	summary.Message = fmt.Sprintf("%d of %d items were confirmed: %s", confirmed, len(results), cause.Message)
	if confirmed > 0 {
		summary.Class = code.ClassUnknown
	}
	return &httpError{error: &summary, details: details}
}
