// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strings"

	"margay.dev/schemas"
	"margay.dev/schemas/registry/internal/state"
)

// identify is like [draft.resolve], but also succeeds if the draft is too large to parse and repeats the text of one of
// the subject's versions. That version's producers must keep working under a lower memory limit.
//
// In that case d.failure stays set. The caller must return it, unless the hash finds a version.
func (d *draft) identify(ctx context.Context, st *state.State, subject string) (state.Schema, error) {
	schema, refusal := d.resolve(ctx, st)
	if e, ok := errors.AsType[*state.Error](refusal); !ok || e.Code != state.SchemaTooLarge {
		return schema, refusal
	}
	source := d.source
	// Normalizing can rewrite such a text, so its hash may differ from that of the equal stored one.
	if source.Normalize && source.Format == schemas.Protobuf && strings.Contains(source.Text, "map_entry") {
		return state.Schema{}, refusal
	}
	for stored := range st.Resembling(subject, source) {
		whole, err := d.server.store.WithText(ctx, stored)
		if err != nil {
			return state.Schema{}, err
		}
		if sameText(source.Format, source.Text, whole.Text) {
			schema = *whole
			schema.ID, schema.GUID = state.NoID, ""
			return schema, nil
		}
	}
	return state.Schema{}, refusal
}

// sameText ignores the white space between the tokens of JSON, which many clients remove.
func sameText(format schemas.Format, a, b string) bool {
	if a == b || format == schemas.Protobuf {
		return a == b
	}
	var compactA, compactB bytes.Buffer
	return json.Compact(&compactA, []byte(a)) == nil && json.Compact(&compactB, []byte(b)) == nil &&
		bytes.Equal(compactA.Bytes(), compactB.Bytes())
}
