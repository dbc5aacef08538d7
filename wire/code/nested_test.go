// SPDX-License-Identifier: Apache-2.0

package code_test

import (
	"errors"
	"fmt"
	"testing"

	"margay.dev/wire/code"
)

func TestNestedErrorsRepeatNeitherCodeNorRemedy(t *testing.T) {
	bad, missing := code.New(code.BadRequest, "too long"), code.New(code.NotFound, "no such log")
	for want, cause := range map[string]error{
		"save: too long":                         bad,
		"save: name: too long":                   fmt.Errorf("name: %w", bad),
		"save: too long\nnot_found: no such log": errors.Join(bad, missing),
	} {
		if got := code.New(code.BadRequest, "save: %w", cause); got.Message != want || !errors.Is(got.Unwrap(), cause) {
			t.Errorf("got the message %q, want %q", got.Message, want)
		}
	}
}
