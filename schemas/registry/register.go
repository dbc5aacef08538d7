// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"margay.dev/schemas"
	"margay.dev/schemas/registry/internal/state"
)

// errNew ends the search for a repeated registration.
var errNew = errors.New("the schema is not registered")

// registered is the response to a registration. It has no text, which clients would take for a changed schema.
type registered struct {
	ID      int32  `json:"id"`
	Version int    `json:"version"`
	GUID    string `json:"guid"`
}

// propose returns the draft's registration in a state.
func (c *call) propose(ctx context.Context, d *draft, st *state.State) (*state.Proposal, error) {
	schema, err := d.identify(ctx, st, c.subject)
	if err != nil {
		return nil, err
	}
	r := &d.request
	p := &state.Proposal{Subject: c.subject, Schema: schema, Number: max(int(r.Version), 0)}
	// Clients without optional fields send 0 for no id, but the oldest registries have such an id.
	if r.ID != nil && (*r.ID > 0 || (*r.ID == 0 && st.Mode(c.subject) == state.Import)) {
		p.ID = *r.ID
	}
	if r.GUID != "" {
		guid, err := schemas.ParseGUID(r.GUID)
		if err != nil {
			return nil, state.Errorf(state.InvalidSchema, "guid: %v", err)
		}
		p.GUID = guid.String()
	}
	return p, nil
}

func (c *call) register(ctx context.Context) (any, error) {
	if err := c.user.mayRegister(c.subject); err != nil {
		return nil, err
	}
	d, err := c.draft(ctx)
	if err != nil {
		return nil, err
	}
	// Each producer repeats its registration at its start. That must wait for neither a change nor a leader.
	out, _, err := readKnown(ctx, c, func(st *state.State) (registered, error) {
		p, err := c.propose(ctx, d, st)
		if err != nil {
			return registered{}, err
		}
		v, err := c.repeated(ctx, d, st, p)
		if v == nil {
			return registered{}, cmp.Or(err, errNew)
		}
		return resultOf(st, v, nil), nil
	})
	if !errors.Is(err, errNew) {
		return out, err
	}
	if err := c.user.mayAddVersion(c.subject); err != nil {
		return nil, err
	}
	reservationOf(ctx).releaseStored() // the namespace's present writer may need it
	err = c.mirror.Change(ctx, func(st *state.State) (entries []state.Entry, err error) {
		out, entries, err = c.decideRegistration(ctx, d, st)
		return entries, err
	})
	return out, err
}

func (c *call) decideRegistration(ctx context.Context, d *draft, st *state.State) (registered, []state.Entry, error) {
	p, err := c.propose(ctx, d, st)
	if err != nil {
		return registered{}, nil, err
	}
	known, err := c.repeated(ctx, d, st, p)
	if err != nil {
		return registered{}, nil, err
	}
	if known != nil {
		return resultOf(st, known, nil), nil, nil
	}
	// An import chooses ids and skips the check of compatibility, so the mode alone must not permit it.
	if p.ID != state.NoID {
		if err := c.user.mayManage(c.subject); err != nil {
			return registered{}, nil, err
		}
	}
	v, entries, err := st.Register(p, func(level schemas.Level, earlier []*state.Version) error {
		if d.flaw != nil {
			return d.flaw
		}
		problems, err := c.server.problems(ctx, st, d.parsed, level, earlier)
		if len(problems) > 0 {
			return state.Errorf(state.Incompatible, "the schema is incompatible with an earlier schema of subject %q, whose level is %s: %s",
				c.subject, level, strings.Join(problems, "; "))
		}
		return err
	})
	if err != nil {
		return registered{}, nil, err
	}
	return resultOf(st, v, entries), entries, nil
}

// resultOf describes a version whose schema is in the state, or else in the entries that are added to it.
func resultOf(st *state.State, v *state.Version, added []state.Entry) registered {
	out := registered{ID: v.ID, Version: v.Number}
	if s, err := st.Schema(v.ID); err == nil {
		out.GUID = s.GUID
	}
	for _, e := range added {
		if e.Schema != nil {
			out.GUID = e.Schema.GUID
		}
	}
	return out
}

func (c *call) lookUp(ctx context.Context) (any, error) {
	d, err := c.draft(ctx)
	if err != nil {
		return nil, err
	}
	v, st, err := readKnown(ctx, c, func(st *state.State) (*state.Version, error) {
		if err := st.RequireSubject(c.subject, c.filter()); err != nil {
			return nil, err
		}
		schema, err := d.identify(ctx, st, c.subject)
		if err != nil {
			return nil, err
		}
		return c.find(ctx, d, st, &schema)
	})
	if err != nil {
		return nil, err
	}
	return c.describeVersion(ctx, st, v)
}

// find tries the ways to find a version from the oldest to the newest, so that a new way changes no earlier result.
func (c *call) find(ctx context.Context, d *draft, st *state.State, schema *state.Schema) (*state.Version, error) {
	v, notFound := st.Find(c.subject, schema, c.filter())
	if notFound == nil {
		return v, nil
	}
	if d.failure != nil { // the draft was identified without a parse, which the other ways need
		return nil, d.failure
	}
	ways := []matcher{d.isSpellingOf}
	if d.parsed.HasVariants() {
		ways = []matcher{d.isVariantOf, d.isSpellingOf, d.isRelabelledVariantOf}
	}
	ways = append(ways, d.hasExtensionsOf(false), d.hasExtensionsOf(true))
	if v, err := c.findEquivalent(ctx, d, st, c.filter(), ways...); v != nil || err != nil {
		return v, err
	}
	return nil, notFound
}

// verdict is the response to a check of compatibility.
type verdict struct {
	Compatible bool     `json:"is_compatible"`
	Messages   []string `json:"messages"`
}

// checkCompatibility compares with the path's version, or else as a registration would.
func (c *call) checkCompatibility(ctx context.Context) (any, error) {
	d, err := c.draft(ctx)
	if err != nil {
		return nil, err
	}
	st, err := c.mirror.Read(ctx)
	if err != nil {
		return nil, err
	}
	schema, err := d.resolve(ctx, st)
	if err != nil {
		return nil, err
	}
	var known *state.Version
	if c.number == 0 {
		if known, err = c.repeated(ctx, d, st, &state.Proposal{Subject: c.subject, Schema: schema}); err != nil {
			return nil, err
		}
	}
	level, earlier := st.Rivals(c.subject)
	switch v, err := st.Version(c.subject, c.number, state.Live); {
	case known != nil:
		earlier = nil // a repetition always succeeds
	case d.flaw != nil:
		return nil, d.flaw
	case c.number == 0:
	case err == nil:
		earlier = []*state.Version{v}
	case c.number != state.Latest: // a subject without versions accepts every schema
		return nil, state.Errorf(state.VersionNotFound, "Version %d not found.", c.number)
	}
	problems, err := c.server.problems(ctx, st, d.parsed, level, earlier)
	return verdict{len(problems) == 0, problems}, err
}
