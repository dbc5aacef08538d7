// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"cmp"
	"context"
	"fmt"

	"margay.dev/internal/audit"
	"margay.dev/schemas"
	"margay.dev/schemas/registry/internal/state"
	"margay.dev/schemas/registry/internal/store"
)

// manage stores a delete or a change of settings, and records who made it.
func (c *call) manage(ctx context.Context, action, detail string, decide store.Decide) error {
	if err := c.user.mayManage(c.subject); err != nil {
		return err
	}
	finish := c.record(action, detail)
	err := c.mirror.Change(ctx, decide)
	finish(err)
	if err != nil {
		return err
	}
	c.server.cfg.Logger.Info("changed the schema registry", "namespace", c.user.scope(), "route", c.http.Pattern, "subject", c.subject,
		"version", c.number, "permanent", c.flag("permanent"), "user", cmp.Or(c.user.claims.Name, c.user.claims.Subject), "remote", c.http.RemoteAddr)
	return nil
}

func (c *call) deleteSubject(ctx context.Context) (any, error) {
	var numbers []int
	err := c.manage(ctx, audit.DeleteSubject, c.deletionDetail(), func(st *state.State) (entries []state.Entry, err error) {
		numbers, entries, err = st.DeleteSubject(c.subject, c.flag("permanent"))
		return entries, err
	})
	return numbers, err
}

func (c *call) deleteVersion(ctx context.Context) (any, error) {
	number := c.number
	err := c.manage(ctx, audit.DeleteSchemaVersion, c.deletionDetail(), func(st *state.State) ([]state.Entry, error) {
		// A further attempt keeps the number. The latest version may be another by then.
		deleted, entries, err := st.DeleteVersion(c.subject, number, c.flag("permanent"))
		number = deleted
		return entries, err
	})
	return number, err
}

// configDocument is a configuration in the response to GET and DELETE.
type configDocument struct {
	Level     schemas.Level `json:"compatibilityLevel,omitempty"`
	Normalize *bool         `json:"normalize,omitempty"`
}

func effectiveConfig(st *state.State, subject string) configDocument {
	return configDocument{st.Level(subject), cmp.Or(st.Settings(subject).Normalize, st.Settings("").Normalize)}
}

// inherits reports whether a GET asks for the settings that apply, rather than for a subject's own.
func (c *call) inherits() bool { return c.subject == "" || c.flag("defaultToGlobal") }

func (c *call) config(ctx context.Context) (any, error) {
	st, err := c.mirror.Read(ctx)
	if err != nil {
		return nil, err
	}
	if c.inherits() {
		return effectiveConfig(st, c.subject), nil
	}
	own := st.Settings(c.subject)
	if own.Level == "" && own.Normalize == nil {
		return nil, state.Errorf(state.LevelNotSet, "subject %q has no compatibility level of its own", c.subject)
	}
	return configDocument{own.Level, own.Normalize}, nil
}

// configUpdate is the supported part of a PUT, and the response to it.
type configUpdate struct {
	Level     string `json:"compatibility,omitempty"`
	Normalize *bool  `json:"normalize,omitempty"`
}

type configRequest struct {
	configUpdate
	// Tools that read a configuration and write it back send this name.
	ReadLevel string `json:"compatibilityLevel"`

	// The remaining fields are refused.
	Alias            string   `json:"alias"`
	Group            string   `json:"compatibilityGroup"`
	Policy           string   `json:"compatibilityPolicy"`
	ValidateFields   bool     `json:"validateFields"`
	DefaultMetadata  metadata `json:"defaultMetadata"`
	OverrideMetadata metadata `json:"overrideMetadata"`
	DefaultRuleSet   ruleSet  `json:"defaultRuleSet"`
	OverrideRuleSet  ruleSet  `json:"overrideRuleSet"`
}

func (r *configRequest) refuseUnsupported() error {
	var field string
	switch {
	case r.Alias != "":
		field = "alias"
	case r.Group != "":
		field = "compatibilityGroup"
	case r.Policy != "" && r.Policy != "STRICT": // that is Confluent's default
		field = "compatibilityPolicy"
	case r.ValidateFields:
		field = "validateFields"
	case !r.DefaultMetadata.empty():
		field = "defaultMetadata"
	case !r.OverrideMetadata.empty():
		field = "overrideMetadata"
	default:
		return cmp.Or(r.DefaultRuleSet.refuse("defaultRuleSet"), r.OverrideRuleSet.refuse("overrideRuleSet"))
	}
	return state.Errorf(state.NotPermitted, "the setting %s is not supported", field)
}

func (c *call) setConfig(ctx context.Context) (_ any, err error) {
	var r configRequest
	if err := cmp.Or(c.decode(&r), r.refuseUnsupported()); err != nil {
		return nil, err
	}
	var level schemas.Level
	if name := cmp.Or(r.Level, r.ReadLevel); name != "" {
		if level, err = schemas.ParseLevel(name); err != nil {
			return nil, state.Errorf(state.InvalidLevel, "%v", err)
		}
	} else if r.Normalize == nil { // the field's name may be misspelled
		return nil, state.Errorf(state.InvalidLevel, "the field compatibility is required")
	}
	update := configUpdate{string(level), r.Normalize}
	err = c.manage(ctx, audit.SetSchemaConfig, update.detail(), func(st *state.State) ([]state.Entry, error) {
		return st.Configure(c.subject, level, r.Normalize)
	})
	return update, err
}

func (c *call) resetConfig(ctx context.Context) (any, error) {
	var old configDocument
	err := c.manage(ctx, audit.ResetSchemaConfig, "", func(st *state.State) ([]state.Entry, error) {
		old = effectiveConfig(st, c.subject)
		return st.ResetConfig(c.subject)
	})
	return old, err
}

type modeDocument struct {
	Mode state.Mode `json:"mode"`
}

func (c *call) mode(ctx context.Context) (any, error) {
	st, err := c.mirror.Read(ctx)
	if err != nil {
		return nil, err
	}
	if c.inherits() {
		return modeDocument{st.Mode(c.subject)}, nil
	}
	own := st.Settings(c.subject).Mode
	if own == "" {
		return nil, state.Errorf(state.ModeNotSet, "subject %q has no mode of its own", c.subject)
	}
	return modeDocument{own}, nil
}

func (c *call) setMode(ctx context.Context) (any, error) {
	var r modeDocument
	if err := c.decode(&r); err != nil {
		return nil, err
	}
	mode, err := state.ParseMode(string(r.Mode))
	if err != nil {
		return nil, err
	}
	err = c.manage(ctx, audit.SetSchemaMode, fmt.Sprint("mode=", mode, " force=", c.flag("force")), func(st *state.State) ([]state.Entry, error) {
		return st.SetMode(c.subject, mode, c.flag("force"))
	})
	return modeDocument{mode}, err
}

func (c *call) resetMode(ctx context.Context) (any, error) {
	var old modeDocument
	err := c.manage(ctx, audit.ResetSchemaMode, "", func(st *state.State) ([]state.Entry, error) {
		old.Mode = cmp.Or(st.Settings(c.subject).Mode, state.ReadWrite)
		return st.ResetMode(c.subject)
	})
	return old, err
}
