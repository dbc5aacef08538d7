// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"fmt"
	"net/http"
	"time"
)

// HandoverPath is the path of the request that records a [Handover].
const HandoverPath = ReadOnlyPath + "/handover"

// Handover records the standby that a planned switch has chosen. It ends with the read-only mode. The
// standby may be serving, or its promotion may have been interrupted. The zero value is no handover.
type Handover struct {
	ID        string    `json:"id" doc:"Random. Only the standby's directory has it"`
	Standby   string    `json:"standby,omitempty" doc:"The name in the standby's reports"`
	Directory string    `json:"directory,omitempty" doc:"The standby's host and path, for people"`
	At        time.Time `json:"at"`
}

// Describe returns a phrase such as "handed over to standby b (host:/data) at 2027-01-02T10:00:00Z".
func (h Handover) Describe() string {
	to := "a standby"
	if h.Standby != "" {
		to = "standby " + h.Standby
	}
	if h.Directory != "" {
		to += " (" + h.Directory + ")"
	}
	return fmt.Sprintf("handed over to %s at %s", to, h.At.UTC().Format(time.RFC3339))
}

// HandoverRequest is the request body of [Client.HandOver].
type HandoverRequest struct {
	ID        string `json:"id" minLength:"1" maxLength:"64" doc:"Random. The standby must have stored it"`
	Replaces  string `json:"replaces,omitempty" maxLength:"64" doc:"The id of an interrupted switch of the same directory"`
	Standby   string `json:"standby,omitempty" maxLength:"300"`
	Directory string `json:"directory,omitempty" maxLength:"300"`
	NewSite   string `json:"new_site,omitempty" maxLength:"300" doc:"Text for refusals, such as an address. If omitted, an earlier one stays"`
	Version   uint64 `json:"version,omitempty" doc:"If set, the read-only mode must have lasted since this version"`
}

// HandOver is like [Client.SetReadOnly], and records the handover in the same commit. It is idempotent.
//
// If the site is handed over under an id other than the request's ID and Replaces, the error is
// already_exists. If the mode does not have the request's Version, it is conflict. In both cases
// nothing changes.
func (c *Client) HandOver(ctx context.Context, r HandoverRequest) (ReadOnlyStatus, error) {
	return fetch[ReadOnlyStatus](ctx, c, http.MethodPut, HandoverPath, 0, r)
}
