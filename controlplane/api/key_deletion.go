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

// maxKeyBody holds the longest key of a Kafka producer, in base64.
const maxKeyBody = 4 << 20

// keyDeletion has the key in the body, because the audit entry has the path. A deleted key may be personal data.
type keyDeletion struct {
	Key     []byte `json:"key" doc:"In base64"`
	Version uint64 `json:"version" minimum:"1" doc:"Version of the key's value. If it has another or none, the status is 409"`
}

type keyDeletionInput struct {
	LogInput
	Body keyDeletion
}

// registerKeyDeletion serves the deletions that a person makes. Brokers take a deletion for an ordinary write, and
// applications make far too many to record.
func (d dataRoutes) registerKeyDeletion() {
	op := logOperation("keys")("delete-cache-key", http.MethodPost, "/delete", "Delete a cache's key, with an audit entry")
	op.Description = "The entry does not name the key. Applications should use the gateway's delete-value, which is faster."
	op.Tags, op.Metadata, op.MaxBodyBytes = []string{"caches"}, onOwnKeys(), maxKeyBody
	register(d.API, op, d.deleteKey)
}

func (d dataRoutes) deleteKey(ctx context.Context, in *keyDeletionInput) (*struct{}, error) {
	name := in.key()
	log := control.FullName(name.Tenant, name.Namespace, name.Name)
	// The brokers get the caller's own action, so that they still decide on which kinds of log it may write.
	action := token.Publish
	if claims := claimsOf(ctx); !claims.AllowsKey(token.Publish, log, in.Body.Key) {
		if !claims.Allows(token.Write, log) {
			return nil, code.New(code.PermissionDenied, "the token does not grant writing this key of %s", log)
		}
		action = token.Write
	}
	if _, err := d.cfg.Cluster.LogState(ctx, name); err != nil { // the log must exist
		return nil, err
	}
	grant := token.Grant{Actions: []token.Action{action, token.Read}, Resource: log} // the client looks the empty key up
	return nil, d.withClient(ctx, []token.Grant{grant}, func(ctx context.Context, c *client.Client) error {
		_, err := c.Cache(log).Delete(ctx, string(in.Body.Key), client.IfVersion(in.Body.Version))
		return err
	})
}
