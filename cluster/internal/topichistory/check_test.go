// SPDX-License-Identifier: Apache-2.0

package topichistory

import (
	"strconv"
	"strings"
	"testing"
)

// record parses VALUE@OFFSET. The key is the value's first letter.
func record(word string) Record {
	value, offset, _ := strings.Cut(word, "@")
	n, _ := strconv.ParseInt(offset, 10, 64)
	return Record{Position{Offset: n}, value[:1], value}
}

// play records steps of the form "VERB RECORD...", which are separated by semicolons.
func play(h *History, steps string) {
	for step := range strings.SplitSeq(steps, ";") {
		words := strings.Fields(step)
		if words[0] == "recreate" {
			h.Recreate()
		}
		for _, word := range words[1:] {
			switch r := record(word); words[0] {
			case "plain", "idempotent":
				h.Begin(r.Value, words[0] == "idempotent")
				h.Sent(r.Value)
			case "resend":
				h.Sent(r.Value)
			case "ack":
				h.Acknowledged("producer", r)
			case "get":
				h.Delivered("consumer", r)
			case "commit":
				h.Committed("consumer", r)
			}
		}
	}
}

func TestCheck(t *testing.T) {
	for _, c := range []struct{ name, steps, stored, want string }{
		{"in order", "plain a b; ack a@0 b@1; get a@0 b@1; commit a@0 b@1", "a@0 b@1", ""},
		{"unknown outcomes", "plain a b", "b@0", ""},
		{"lost", "plain a b; ack a@0 b@1", "a@0", "lost"},
		{"overwritten", "plain a b; ack a@0", "b@0", "altered"},
		{"never written", "plain a", "a@0 b@1", "phantom"},
		{"read, then lost", "plain a; get a@0", "", "vanished"},
		{"read, then overwritten", "plain a b; get a@0", "b@0", "disagree"},
		{"reordered", "plain a b; ack b@0 a@1", "b@0 a@1", "producer order"},

		{"resent", "plain a b; resend a; ack a@0 b@1", "a@0 b@1 a@2", ""},
		{"twice without a resend", "plain a b; resend b; ack a@1", "a@0 a@1", "twice"},
		{"more copies than sends", "plain a; resend a; ack a@2", "a@0 a@1 a@2", "twice"},
		{"idempotent and resent", "idempotent a; resend a; ack a@1", "a@0 a@1", "twice"},

		{"skipped", "plain a b c; get a@0 c@2", "a@0 b@1 c@2", "skipped"},
		{"redelivered before the commit", "plain a b; get a@0 b@1; commit a@0; get b@1", "a@0 b@1", ""},
		{"redelivered after the commit", "plain a; get a@0; commit a@0; get a@0", "a@0", "repeated"},

		{"compacted", "idempotent a1 b a2; ack a1@0 b@1 a2@2; get b@1 a2@2", "b@1 a2@2", ""},
		{"compacted, live key lost", "idempotent a1 b a2; ack a1@0 b@1 a2@2", "a2@2", "lost"},
		{"compacted, newest value lost", "idempotent a1 a2; ack a1@0 a2@1", "a1@0", "lost"},
		{"compacted, live key skipped", "idempotent a1 b a2; get a1@0 a2@2", "b@1 a2@2", "skipped"},
		{"compacted, first copy removed", "idempotent a; resend a; get a@0 a@1", "a@1", "twice"},
		{"superseded in a stream", "idempotent a1 a2; ack a1@0 a2@1", "a2@1", "lost"},

		{"recreated", "plain a b c; ack a@0; recreate; ack b@1 c@0; get a@0 b@1 c@0", "c@0", ""},
		{"recreated, old offset kept", "plain a b c; get a@0; recreate; get c@1", "b@0 c@1", "skipped"},
		{"recreated, then lost", "plain a b; recreate; ack a@0 b@1", "a@0", "lost"},
		{"recreated, old topic again", "plain a b; recreate; get b@0 a@5", "b@0", "vanished"},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := &History{Topic: "t", Compacted: strings.HasPrefix(c.name, "compacted")}
			play(h, c.steps)
			var stored []Record
			for word := range strings.FieldsSeq(c.stored) {
				stored = append(stored, record(word))
			}
			found := h.Check(h.Len(), stored)
			var kinds []string
			for _, v := range found {
				kinds = append(kinds, v.Kind.String())
			}
			if strings.Join(kinds, ", ") != c.want {
				t.Errorf("found %v, want %q", found, c.want)
			}
		})
	}
}

func TestCheckLeavesOutEventsAfterTheRead(t *testing.T) {
	h := &History{}
	play(h, "plain a b; ack a@0")
	n := h.Len()
	play(h, "ack b@1; get a@0 b@1")
	if found := h.Check(n, []Record{record("a@0")}); len(found) > 0 {
		t.Error(found)
	}
}
