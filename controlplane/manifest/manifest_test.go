// SPDX-License-Identifier: Apache-2.0

package manifest

import (
	"context"
	"errors"
	"strings"
	"testing"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// failingGroups fails to create the groups for which it has an error.
type failingGroups map[string]error

func (failingGroups) List(context.Context) ([]control.GroupDocument, error) { return nil, nil }

func (failingGroups) Update(context.Context, string, control.GroupSettings) error { return nil }

func (g failingGroups) Create(_ context.Context, spec control.GroupSpec) (control.GroupDocument, error) {
	return control.GroupDocument{}, g[spec.Name]
}

func TestFailureIsPartialUnlessTheFirstChangeIsRefused(t *testing.T) {
	file, err := Read(strings.NewReader(`{tenants: {name: t, namespaces: {name: n, queues: {name: q, groups: [{name: a}, {name: b}]}}}}`), nil)
	if err != nil {
		t.Fatal(err)
	}
	refusal := code.New(code.ReadOnly, "refused")
	for name, c := range map[string]struct {
		catalog []control.DiffEntry
		groups  failingGroups
		partial bool
	}{
		"first change":      {nil, failingGroups{"a": refusal}, false},
		"after a group":     {nil, failingGroups{"b": refusal}, true},
		"after the catalog": {[]control.DiffEntry{{Action: "create", Kind: "queue"}}, failingGroups{"a": refusal}, true},
		"unknown outcome":   {nil, failingGroups{"a": code.New(code.ReadOnly, "refused").WithClass(code.ClassUnknown)}, true},
		"timeout":           {nil, failingGroups{"a": context.DeadlineExceeded}, true},
	} {
		plan, err := NewPlan(t.Context(), Cluster{
			Diff: func(context.Context, control.Manifest) (control.Diff, error) {
				return control.Diff{Changes: c.catalog}, nil
			},
			Apply:  func(context.Context, control.Manifest, control.Diff) error { return nil },
			Groups: func(Log) Groups { return c.groups },
		}, file)
		if err != nil {
			t.Fatal(err)
		}
		err = plan.Apply(t.Context(), func(string) error { return nil })
		if _, partial := errors.AsType[*Error](err); err == nil || partial != c.partial {
			t.Errorf("%s: got %v, partial %v", name, err, partial)
		}
	}
}
