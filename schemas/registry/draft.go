// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"margay.dev/schemas"
	"margay.dev/schemas/registry/internal/state"
)

const (
	maxMetadata      = 64 << 10
	maxReferenceName = 1 << 10
)

// schemaRequest is the body of a registration, a lookup or a check.
type schemaRequest struct {
	Schema     string              `json:"schema"`
	SchemaType string              `json:"schemaType"`
	References []schemas.Reference `json:"references"`
	Metadata   metadata            `json:"metadata"`

	ID      *int32 `json:"id"`
	Version int32  `json:"version"`
	GUID    string `json:"guid"`

	// These are refused. Ignoring a rule could leave a field unencrypted.
	RuleSet      ruleSet `json:"ruleSet"`
	TagsToAdd    []any   `json:"schemaTagsToAdd"`
	TagsToRemove []any   `json:"schemaTagsToRemove"`
}

type metadata struct {
	Tags       map[string][]string `json:"tags,omitempty"`
	Properties map[string]string   `json:"properties,omitempty"`
	Sensitive  []string            `json:"sensitive,omitempty"`
}

func (m *metadata) empty() bool { return len(m.Tags)+len(m.Properties)+len(m.Sensitive) == 0 }

// encode returns nil for empty metadata, which some clients always send.
func (m *metadata) encode() (json.RawMessage, error) {
	if m.empty() {
		return nil, nil
	}
	text, err := json.Marshal(m)
	switch {
	case len(m.Sensitive) > 0:
		return nil, state.Errorf(state.InvalidSchema, "metadata.sensitive is not supported, because the registry does not encrypt properties")
	case len(text) > maxMetadata:
		return nil, state.Errorf(state.SchemaTooLarge, "the metadata is larger than %d KiB", maxMetadata>>10)
	}
	return text, err
}

// ruleSet has lists of rules, by their kind.
type ruleSet map[string]any

func (r ruleSet) refuse(field string) error {
	for _, value := range r {
		if rules, _ := value.([]any); len(rules) > 0 {
			return state.Errorf(state.InvalidRuleSet, "%s: rule sets are not supported", field)
		}
	}
	return nil
}

// draft is the schema in a request. Its meaning depends on the state, through its references.
type draft struct {
	server  *Server
	request schemaRequest
	source  schemas.Source

	// These fields describe the last parse, so that a later state with the same references needs no other.
	targets state.Hash // hash of the references alone; empty before the first parse
	parsed  *schemas.Schema
	failure error
	// flaw is why the parsed schema is not valid as a new one. Other registries accept more, and such a schema must
	// work once it is imported.
	flaw error
	// unlike holds the stored schemas that are known not to be a spelling of the parsed one.
	unlike map[*state.Schema]bool
}

// draft checks all that needs no parser.
func (c *call) draft(ctx context.Context) (_ *draft, err error) {
	d := &draft{server: c.server}
	r := &d.request
	if err := c.decode(r); err != nil {
		return nil, err
	}
	switch {
	case r.Schema == "":
		return nil, state.Errorf(state.InvalidSchema, "the field schema is required")
	case len(r.Schema) > schemas.MaxText:
		return nil, state.Errorf(state.SchemaTooLarge, "the schema has %d bytes, and the limit is %d", len(r.Schema), schemas.MaxText)
	case len(r.TagsToAdd)+len(r.TagsToRemove) > 0:
		return nil, state.Errorf(state.InvalidSchema, "schemaTagsToAdd and schemaTagsToRemove are not supported: put the tags in the schema")
	}
	if err := r.RuleSet.refuse("ruleSet"); err != nil {
		return nil, err
	}
	d.source.Text, d.source.Normalize = r.Schema, c.flag("normalize")
	if d.source.Format, err = schemas.ParseFormat(r.SchemaType); err != nil {
		return nil, state.Errorf(state.InvalidSchema, "schemaType: %v", err)
	}
	if d.source.Metadata, err = r.Metadata.encode(); err != nil {
		return nil, err
	}
	if err := checkReferences(r.References); err != nil {
		return nil, err
	}
	for _, reference := range r.References { // errors would quote the schemas that they name
		if err := c.checkVersion(ctx, reference.Subject, reference.Version); err != nil {
			return nil, err
		}
	}
	return d, nil
}

// checkReferences also removes the default context from their subjects.
func checkReferences(references []schemas.Reference) (err error) {
	if len(references) > schemas.MaxReferences {
		return state.Errorf(state.InvalidSchema, "the schema has %d references, and the limit is %d", len(references), schemas.MaxReferences)
	}
	for i := range references {
		r := &references[i]
		if r.Name == "" || len(r.Name) > maxReferenceName {
			return state.Errorf(state.InvalidSchema, "references[%d] needs a name of 1 to %d bytes", i, maxReferenceName)
		}
		if r.Subject, err = parseSubject(r.Subject); err != nil {
			return state.Errorf(state.InvalidSchema, "references[%d]: %v", i, err)
		}
	}
	return nil
}

// resolve parses the draft with the references that it has in a state. The result has neither an id nor a GUID.
func (d *draft) resolve(ctx context.Context, st *state.State) (state.Schema, error) {
	pinned, err := st.Pin(d.request.References)
	if err != nil {
		return state.Schema{}, err
	}
	targets, err := st.HashOf([32]byte{}, pinned)
	if err != nil {
		return state.Schema{}, err
	}
	if targets != d.targets || !slices.Equal(pinned, d.source.References) {
		d.targets, d.source.References = targets, pinned
		d.parse(ctx, st)
	}
	if d.failure != nil {
		return state.Schema{}, d.failure
	}
	hash, err := st.HashOf(d.parsed.Fingerprint(), pinned)
	return state.Schema{
		ID: state.NoID, Hash: hash, Format: d.source.Format, Text: d.parsed.Text(), References: pinned, Metadata: d.source.Metadata,
	}, err
}

func (d *draft) parse(ctx context.Context, st *state.State) {
	d.flaw = nil
	d.unlike = map[*state.Schema]bool{}
	d.parsed, d.failure = d.server.parse(ctx, st, d.source)
	if !errors.Is(d.failure, schemas.ErrInvalid) {
		return
	}
	tolerant := d.source
	tolerant.Registered = true
	if parsed, err := d.server.parse(ctx, st, tolerant); err == nil {
		d.parsed, d.flaw, d.failure = parsed, d.failure, nil
	}
}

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
