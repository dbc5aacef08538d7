// SPDX-License-Identifier: Apache-2.0

package group

import "margay.dev/wire/code"

// Rehearse returns the error with which a Create or an Update would be refused now, and stores nothing. If there
// is none, it reports whether the command would store its settings. x.Settings must not be nil.
func (v *View) Rehearse(x *Command) (stores bool, _ *code.Error) {
	c := v.s.commands
	if c.env.readOnly { // the shard refuses the command itself, with the cause
		return false, nil
	}
	if x.Op == Create {
		if c.groups.byName[x.Name] != nil {
			return false, nil
		}
		_, _, err := c.checkNew(x)
		return err == nil, err
	}
	g, err := c.target(x)
	if err != nil {
		return false, err
	}
	x = x.keeping(g.settings)
	if err := x.checkSettings(g.settings.Throttle); err != nil {
		return false, err
	}
	if f := x.Settings.Filter; f != nil && !f.Equal(g.settings.Filter) {
		err = g.changeFilter(new(g.entry()), f)
	}
	return err == nil, err
}

// Exists reports whether the shard has a group of that name.
func (v *View) Exists(name string) bool { return v.s.groups.byName[name] != nil }
