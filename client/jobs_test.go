// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"testing"

	"margay.dev/client"
)

func TestJobQueryIsChecked(t *testing.T) {
	_, _, q := queued(t, 1)
	for _, bad := range []client.JobQuery{
		{},
		{State: client.Ready | client.Dead},
		{State: client.Stored},
		{State: client.Dead, Limit: -1},
		{State: client.Dead, Limit: 1001},
		{State: client.Dead, Cursor: "0/1"},
		{State: client.Dead, Cursor: "5.0.1"},
		{State: client.InFlight, Cursor: "0.0.1"},
		{State: client.InFlight, Cursor: "-1.0.1"},
		{State: client.Dead, Keys: client.Key("")},
	} {
		_, err := q.Group("workers").Jobs(within(t), bad)
		wantError(t, err, client.ErrBadRequest, client.Fatal)
	}
}
