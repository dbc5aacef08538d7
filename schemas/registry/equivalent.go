// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strconv"

	"margay.dev/schemas"
	"margay.dev/schemas/registry/internal/state"
)

// versionProperty is the property in which Confluent's registry repeats a version's number.
const versionProperty = "confluent:version"

// repeated returns the version of which a registration is a repetition, or nil.
func (c *call) repeated(ctx context.Context, d *draft, st *state.State, p *state.Proposal) (*state.Version, error) {
	v := st.Registered(p)
	if v == nil && d.failure != nil { // the draft was identified without a parse, which a new version needs
		return nil, d.failure
	}
	// A request that names an id, a GUID or a number asks for exactly its own schema.
	if v != nil || p.ID != state.NoID || p.GUID != "" || p.Number != 0 {
		return v, nil
	}
	return c.findEquivalent(ctx, d, st, state.Live, d.isSpellingOf, d.hasExtensionsOf(false))
}

// findEquivalent returns a version that matches the draft although its hash differs, or nil. It tries the ways in
// order. The caller must first look for the draft's own hash, so that a text keeps the id that it has.
func (c *call) findEquivalent(ctx context.Context, d *draft, st *state.State, f state.Filter, ways ...matcher) (*state.Version, error) {
	for _, meant := range c.meantMetadata(d, st) {
		for _, matches := range ways {
			v, err := c.findNewest(ctx, d, st, f, meant, matches)
			if v != nil || err != nil {
				return v, err
			}
		}
	}
	return nil, nil //nolint:nilnil // a miss is not an error for a registration
}

// meantMetadata returns the metadata that a draft can mean, in order of preference. As in Confluent's registry, a
// draft without any also means that of the subject's latest version.
func (c *call) meantMetadata(d *draft, st *state.State) []*metadata {
	meant := []*metadata{&d.request.Metadata}
	if !d.request.Metadata.empty() {
		return meant
	}
	latest, err := st.Version(c.subject, state.Latest, state.Live)
	if err != nil {
		return meant
	}
	stored, err := st.Schema(latest.ID)
	if err != nil {
		return meant // findNewest reports it
	}
	inherited := metadataOf(stored)
	delete(inherited.Properties, versionProperty) // it would exclude the earlier versions
	if inherited.empty() {
		return meant
	}
	return append(meant, &inherited)
}

func metadataOf(stored *state.Schema) (m metadata) {
	_ = json.Unmarshal(stored.Metadata, &m) // it stays empty if the schema has none
	return m
}

// findNewest returns the newest version that has the meant metadata and matches the draft, or nil.
func (c *call) findNewest(ctx context.Context, d *draft, st *state.State, f state.Filter, meant *metadata, matches matcher) (*state.Version, error) {
	for v := range st.NewestFirst(c.subject, f) {
		stored, err := st.Schema(v.ID)
		if err != nil {
			return nil, err
		}
		if stored.Format != d.source.Format || !meant.finds(stored, v.Number) {
			continue
		}
		found, err := matches(ctx, st, stored)
		if _, unparsed := errors.AsType[*state.Error](err); unparsed {
			continue // a version that this broker cannot parse must not block its subject
		}
		if err != nil {
			return nil, err
		}
		if found {
			return v, nil
		}
	}
	return nil, nil //nolint:nilnil // a miss is not an error for a registration
}

// matcher compares a draft with a stored schema of its format, which its metadata can mean.
type matcher func(context.Context, *state.State, *state.Schema) (bool, error)

// finds reports whether a request with this metadata can mean a version. As in Confluent's registry, either side
// may lack versionProperty.
func (m *metadata) finds(stored *state.Schema, number int) bool {
	// That registry copies a version's metadata into the next, so the producers of an imported one need not send any.
	if m.empty() && (stored.Imported || len(stored.Metadata) == 0) {
		return true
	}
	theirs := metadataOf(stored)
	has, numbered := theirs.Properties[versionProperty]
	if !numbered {
		has = strconv.Itoa(number)
	}
	if wanted, ok := m.Properties[versionProperty]; ok && wanted != has {
		return false
	}
	ours := maps.Clone(m.Properties)
	delete(ours, versionProperty)
	delete(theirs.Properties, versionProperty)
	return maps.Equal(ours, theirs.Properties) && maps.EqualFunc(m.Tags, theirs.Tags, slices.Equal)
}

// isSpellingOf is a [matcher] for a schema that is equal, or whose Avro references the draft has inlined.
func (d *draft) isSpellingOf(ctx context.Context, st *state.State, stored *state.Schema) (found bool, err error) {
	if d.unlike[stored] {
		return false, nil
	}
	switch {
	case stored.Format == schemas.Avro && len(d.source.References) == 0 && len(stored.References) > 0:
		var parsed *schemas.Schema
		if parsed, err = d.server.parseStored(ctx, st, stored); err == nil {
			found = d.parsed.Inlines(parsed)
		}
	case bytes.Equal(d.source.Metadata, stored.Metadata):
		return false, nil // the hashes would be equal
	default:
		var relabelled *schemas.Schema
		var hash state.Hash
		if relabelled, err = d.withMetadataOf(ctx, stored); err == nil {
			hash, err = st.HashOf(relabelled.Fingerprint(), d.source.References)
		}
		found = hash == stored.Hash
	}
	d.unlike[stored] = err == nil && !found
	return found, err
}

// isVariantOf is a [matcher] for a schema that differs only in the places of its Protobuf maps. Go's serializer moves
// maps, and so do the registries that versions are imported from.
func (d *draft) isVariantOf(ctx context.Context, st *state.State, stored *state.Schema) (bool, error) {
	parsed, err := d.server.parseStored(ctx, st, stored)
	if err != nil {
		return false, err
	}
	return d.parsed.IsVariantOf(parsed), nil
}

// isRelabelledVariantOf is like [draft.isVariantOf] for a schema with other metadata.
func (d *draft) isRelabelledVariantOf(ctx context.Context, st *state.State, stored *state.Schema) (bool, error) {
	if bytes.Equal(d.source.Metadata, stored.Metadata) {
		return false, nil
	}
	parsed, err := d.server.parseStored(ctx, st, stored)
	if err != nil {
		return false, err
	}
	relabelled, err := d.withMetadataOf(ctx, stored)
	if err != nil {
		return false, err
	}
	return relabelled.IsVariantOf(parsed), nil
}

// hasExtensionsOf returns a [matcher] for a Protobuf schema that differs in the labels of its extensions, and with
// movedMaps also as in [draft.isVariantOf].
func (d *draft) hasExtensionsOf(movedMaps bool) matcher {
	return func(ctx context.Context, st *state.State, stored *state.Schema) (bool, error) {
		if !d.parsed.HasProto3Extensions() {
			return false, nil // most schemas need no parse of the stored versions
		}
		parsed, err := d.server.parseStored(ctx, st, stored)
		if err != nil {
			return false, err
		}
		relabelled, err := d.withMetadataOf(ctx, stored)
		if err != nil {
			return false, err
		}
		return relabelled.HasExtensionsOf(parsed, movedMaps), nil
	}
}

func (d *draft) withMetadataOf(ctx context.Context, stored *state.Schema) (relabelled *schemas.Schema, err error) {
	if busy := d.server.compute(ctx, func() { relabelled, err = d.parsed.WithMetadata(stored.Metadata) }); busy != nil {
		return nil, busy
	}
	return relabelled, err
}
