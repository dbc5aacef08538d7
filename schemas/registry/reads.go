// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"

	"margay.dev/schemas"
	"margay.dev/schemas/registry/internal/state"
)

// describe returns a schema in the form that the query asks for.
func (c *call) describe(ctx context.Context, st *state.State, s *state.Schema) (document, error) {
	whole, err := c.server.store.WithText(ctx, s)
	if err != nil {
		return document{}, err
	}
	d := documentOf(whole)
	var spell func(*schemas.Schema) string
	switch form := c.query.Get("format"); {
	case form == "serialized" && s.Format == schemas.Protobuf:
		spell = (*schemas.Schema).Descriptor
	case form == "resolved" && s.Format == schemas.Avro && len(s.References) > 0:
		spell = (*schemas.Schema).Resolved
	default:
		return d, nil
	}
	parsed, err := c.server.parseStored(ctx, st, s)
	if err == nil {
		d.Schema = spell(parsed)
	}
	return d, err
}

func (c *call) describeVersion(ctx context.Context, st *state.State, v *state.Version) (document, error) {
	s, err := st.Schema(v.ID)
	if err != nil {
		return document{}, err
	}
	d, err := c.describe(ctx, st, s)
	return d.at(v), err
}

func (c *call) id() (int32, error) {
	text := c.http.PathValue("id")
	id, err := strconv.ParseInt(text, 10, 32)
	if err != nil {
		return 0, state.Errorf(state.SchemaNotFound, "Schema %.40q not found", text)
	}
	return int32(id), nil
}

func (c *call) schemaByID(ctx context.Context) (any, error) {
	id, err := c.id()
	if err != nil {
		return nil, err
	}
	s, st, err := readKnown(ctx, c, func(st *state.State) (*state.Schema, error) { return st.Schema(id) })
	if err != nil {
		return nil, err
	}
	return c.describe(ctx, st, s)
}

func (c *call) readGUID(ctx context.Context) ([]*state.Schema, *state.State, error) {
	text := c.http.PathValue("guid")
	guid, err := schemas.ParseGUID(text)
	if err != nil {
		return nil, nil, state.Errorf(state.SchemaNotFound, "Schema %.40q not found", text)
	}
	return readKnown(ctx, c, func(st *state.State) ([]*state.Schema, error) { return st.SchemasByGUID(guid) })
}

func (c *call) schemaByGUID(ctx context.Context) (any, error) {
	found, st, err := c.readGUID(ctx)
	if err != nil {
		return nil, err
	}
	return c.describe(ctx, st, found[0])
}

func (c *call) idsOfGUID(ctx context.Context) (any, error) {
	found, _, err := c.readGUID(ctx)
	var ids []map[string]any
	for _, s := range found {
		ids = append(ids, map[string]any{"context": ".", "id": s.ID})
	}
	return ids, err
}

// usesOfID may be stale, because franz-go's client completes each registration with it.
func (c *call) usesOfID(ctx context.Context) ([]*state.Version, error) {
	id, err := c.id()
	if err != nil {
		return nil, err
	}
	_, st, err := readKnown(ctx, c, func(st *state.State) (*state.Schema, error) { return st.Schema(id) })
	if err != nil {
		return nil, err
	}
	hidden := func(v *state.Version) bool { return !c.user.maySee(v.Subject) }
	return slices.DeleteFunc(slices.Collect(st.Uses(id, c.filter())), hidden), nil
}

func (c *call) subjectsOfID(ctx context.Context) (any, error) {
	uses, err := c.usesOfID(ctx)
	if err != nil {
		return nil, err
	}
	var subjects []string
	for _, v := range uses {
		subjects = append(subjects, v.Subject)
	}
	return page(c, slices.Compact(subjects))
}

func (c *call) versionsOfID(ctx context.Context) (any, error) {
	uses, err := c.usesOfID(ctx)
	if err != nil {
		return nil, err
	}
	var versions []map[string]any
	for _, v := range uses {
		versions = append(versions, map[string]any{"subject": v.Subject, "version": v.Number})
	}
	return page(c, versions)
}

// readWithPrefix also returns the query's prefix of subjects.
func (c *call) readWithPrefix(ctx context.Context) (*state.State, string, error) {
	prefix, err := unqualify(c.query.Get("subjectPrefix"))
	if err != nil {
		return nil, "", err
	}
	st, err := c.mirror.Read(ctx)
	return st, prefix, err
}

func (c *call) listSubjects(ctx context.Context) (any, error) {
	st, prefix, err := c.readWithPrefix(ctx)
	if err != nil {
		return nil, err
	}
	hidden := func(subject string) bool { return !c.user.maySee(subject) }
	return page(c, slices.DeleteFunc(st.Subjects(prefix, c.filter()), hidden))
}

func (c *call) listSchemas(ctx context.Context) (any, error) {
	st, prefix, err := c.readWithPrefix(ctx)
	if err != nil {
		return nil, err
	}
	latestOnly := c.flag("latestOnly")
	var versions []*state.Version
	for v := range st.All(prefix, c.filter()) {
		if !c.user.maySee(v.Subject) {
			continue
		}
		if last := len(versions) - 1; latestOnly && last >= 0 && versions[last].Subject == v.Subject {
			versions = versions[:last]
		}
		versions = append(versions, v)
	}
	if versions, err = page(c, versions); err != nil {
		return nil, err
	}
	return c.describeVersions(ctx, st, versions)
}

// describeVersions reads the omitted texts together, because they may be those of the whole namespace.
func (c *call) describeVersions(ctx context.Context, st *state.State, versions []*state.Version) (_ []document, err error) {
	stored := make([]*state.Schema, len(versions))
	for i, v := range versions {
		if stored[i], err = st.Schema(v.ID); err != nil {
			return nil, err
		}
	}
	if err := c.server.store.WithTexts(ctx, stored); err != nil {
		return nil, err
	}
	all := make([]document, 0, len(versions))
	for i, v := range versions {
		d, err := c.describe(ctx, st, stored[i])
		if err != nil {
			return nil, err
		}
		all = append(all, d.at(v))
	}
	return all, nil
}

func (c *call) listVersions(ctx context.Context) (any, error) {
	st, err := c.mirror.Read(ctx)
	if err == nil {
		err = st.RequireSubject(c.subject, c.filter())
	}
	if err != nil {
		return nil, err
	}
	negate := c.flag("deletedAsNegative")
	var numbers []int
	for v := range st.NewestFirst(c.subject, c.filter()) {
		if negate && v.Deleted {
			numbers = append(numbers, -v.Number)
		} else {
			numbers = append(numbers, v.Number)
		}
	}
	slices.Reverse(numbers)
	return page(c, numbers)
}

func (c *call) version(ctx context.Context) (any, error) {
	find := func(st *state.State) (*state.Version, error) { return st.Version(c.subject, c.number, c.filter()) }
	// A consumer needs a numbered version to resolve the references of a known id. The latest may have changed.
	read := readKnown[*state.Version]
	if c.number == state.Latest {
		read = readCurrent[*state.Version]
	}
	v, st, err := read(ctx, c, find)
	if err != nil {
		return nil, err
	}
	return c.describeVersion(ctx, st, v)
}

// readCurrent is like [readKnown], but always needs the leader.
func readCurrent[T any](ctx context.Context, c *call, find func(*state.State) (T, error)) (found T, _ *state.State, _ error) {
	st, err := c.mirror.Read(ctx)
	if err == nil {
		found, err = find(st)
	}
	return found, st, err
}

func (c *call) referencedBy(ctx context.Context) (any, error) {
	v, st, err := readCurrent(ctx, c, func(st *state.State) (*state.Version, error) {
		return st.Version(c.subject, c.number, state.WithDeleted)
	})
	if err != nil {
		return nil, err
	}
	var ids []int32
	for referrer := range st.Referrers(v, c.filter()) {
		if c.user.maySee(referrer.Subject) { // anyone may fetch a schema whose id it knows
			ids = append(ids, referrer.ID)
		}
	}
	return page(c, slices.Compact(ids))
}

// latestWithMetadata serves the serializers' setting use.latest.with.metadata.
func (c *call) latestWithMetadata(ctx context.Context) (any, error) {
	keys, values := c.query["key"], c.query["value"]
	if len(keys) != len(values) {
		return nil, state.Errorf(http.StatusBadRequest, "the query needs one value for each key")
	}
	st, err := c.mirror.Read(ctx)
	if err == nil {
		err = st.RequireSubject(c.subject, c.filter())
	}
	if err != nil {
		return nil, err
	}
	for v := range st.NewestFirst(c.subject, c.filter()) {
		if s, err := st.Schema(v.ID); err == nil && hasProperties(s, keys, values) {
			return c.describeVersion(ctx, st, v)
		}
	}
	return nil, state.Errorf(state.SchemaNotFound, "Schema not found")
}

func hasProperties(s *state.Schema, keys, values []string) bool {
	var m metadata
	if json.Unmarshal(s.Metadata, &m) != nil { // the schema has none
		return false
	}
	for i, key := range keys {
		if value, ok := m.Properties[key]; !ok || value != values[i] {
			return false
		}
	}
	return true
}
