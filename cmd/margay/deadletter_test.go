// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"
)

func TestDeadLettersAreChangedByFilter(t *testing.T) {
	h := newHome(t)
	h.serve()
	h.ok("queue", "create", "mail")
	for _, letter := range []struct{ key, failure string }{
		{"user/1", "SMTP 550"}, {"user/2", "no template"}, {"shop/1", "smtp timeout"}, {"shop/2", "no template"},
	} {
		h.ok("push", "mail", letter.key, "--key", letter.key)
		h.ok("consume", "mail", "--group", "g", "--count", "1", "--reject", letter.failure)
	}
	for _, step := range []struct {
		command string
		code    int
		says    string
		left    string
	}{
		{"discard --error smtp", 2, "discards 2 dead letters", "user/1 user/2 shop/1 shop/2"},
		{"discard --error nothing --yes", 0, "0 dead letters", "user/1 user/2 shop/1 shop/2"},
		{"redrive --error smtp --prefix user/", 0, "1 dead letter", "user/2 shop/1 shop/2"},
		{"discard --all --error template --yes", 0, "2 dead letters", "shop/1"},
	} {
		got := h.run("", strings.Fields("deadletter "+step.command+" mail g")...)
		if got.code != step.code || !strings.Contains(got.out+got.err, step.says) {
			t.Errorf("%s: got %+v, want exit %d and %q", step.command, got, step.code, step.says)
		}
		left := strings.Join(strings.Fields(h.ok("deadletter", "list", "mail", "g", "-o", "raw")), " ")
		if left != step.left {
			t.Fatalf("%s leaves %q, want %q", step.command, left, step.left)
		}
	}
}
