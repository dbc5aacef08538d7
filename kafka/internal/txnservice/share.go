// SPDX-License-Identifier: Apache-2.0

package txnservice

import (
	"context"
	"encoding/json"

	"margay.dev/kafka/internal/groupstore"
)

// A broker has one handler for the calls of other listeners, so this package also carries those about the
// configs of share groups. It does not read them.

// ShareHandler serves a call about a share group on its coordinator, and returns the reply.
type ShareHandler func(ctx context.Context, n groupstore.Name, request json.RawMessage) (json.RawMessage, error)

// HandleShareCalls sets the handler for [Service.CallShare]. It must be called before [Service.Run].
func (t *Service) HandleShareCalls(h ShareHandler) { t.serveShare = h }

// CallShare sends a request to a group's coordinator.
func (t *Service) CallShare(ctx context.Context, n groupstore.Name, request json.RawMessage) (json.RawMessage, error) {
	reply, err := t.callListener(ctx, listenerCall{ID: n, Share: &request})
	return reply.Share, err
}

func (t *Service) replyToShare(ctx context.Context, call *listenerCall) ([]byte, error) {
	reply, err := t.serveShare(ctx, call.ID, *call.Share)
	if err != nil {
		return nil, err
	}
	return json.Marshal(listenerReply{Share: reply})
}
