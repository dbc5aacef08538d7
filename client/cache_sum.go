// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"

	"margay.dev/wire/code"
)

// sumLost returns the error for an increment that is stored, but whose sum the broker has not returned. It
// rejects a [Handler]'s message, because the retries would outlast the dedup window, and then add again.
func sumLost(key []byte) *Error {
	err := code.New(code.Conflict, "%w", RejectMessage(errNoSum)).WithClass(Unknown)
	err.Message = fmt.Sprintf("add to key %.100q: %v", key, errNoSum)
	return err
}
