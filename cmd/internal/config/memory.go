// SPDX-License-Identifier: Apache-2.0

package config

import "github.com/KimMachineGun/automemlimit/memlimit"

// minMemory is the smallest limit that the defaults are fitted to.
const minMemory = 64 << 20

// CgroupMemory returns the memory limit of the process's cgroup in bytes, or 0 if there is none or
// it cannot be read.
func CgroupMemory() int64 {
	limit, err := memlimit.FromCgroup()
	if err != nil {
		return 0
	}
	return int64(limit)
}

// fitMemory fits the default memory budgets to the process's limit. Values that were set explicitly
// are kept.
func (l *loader) fitMemory(c *Config) {
	// A cgroup's limit raises nothing, because other programs may share it.
	explicit := c.Limits.Memory > 0
	if !explicit && l.in.Memory > 0 {
		c.Limits.Memory = max(Size(l.in.Memory), minMemory)
	}
	mib := c.Limits.Memory >> 20
	if mib <= 0 {
		return
	}
	for _, b := range []struct {
		budget *Size
		share  Size
	}{{&c.Storage.KeyMemory, mib / 4 << 20}, {&c.Storage.GroupMemory, mib / 8 << 20}} {
		l.capDefault(b.budget, b.share)
		if l.defaultField(b.budget) != nil && explicit && *b.budget < b.share {
			*b.budget = b.share
		}
	}
	l.capDefault(&c.Tier.Cache, mib/8<<20)
	l.capDefault(&c.Limits.InFlightConnection, max(mib/16<<20, c.Limits.Frame))
	l.capDefault(&c.Limits.InFlight, max(mib/8<<20, c.Limits.InFlightConnection))
}

// capDefault lowers a setting to most, unless it was set explicitly.
func (l *loader) capDefault(v *Size, most Size) {
	if l.defaultField(v) != nil {
		*v = min(*v, most)
	}
}

// defaultField returns the field of a setting, or nil if it was set explicitly.
func (l *loader) defaultField(v *Size) *field {
	for _, f := range l.fields {
		if f.origin == Default && f.value.Addr().Interface() == v {
			return f
		}
	}
	return nil
}
