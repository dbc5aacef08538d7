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

// fitMemory lowers the default memory budgets to fit the process's limit. Values that were set
// explicitly are kept.
func (l *loader) fitMemory(c *Config) {
	if c.Limits.Memory == 0 && l.in.Memory > 0 {
		c.Limits.Memory = max(Size(l.in.Memory), minMemory)
	}
	mib := c.Limits.Memory >> 20
	if mib <= 0 {
		return
	}
	l.capDefault(&c.Storage.KeyMemory, mib/4<<20)
	l.capDefault(&c.Storage.GroupMemory, mib/8<<20)
	l.capDefault(&c.Tier.Cache, mib/8<<20)
	l.capDefault(&c.Limits.InFlightConnection, max(mib/16<<20, c.Limits.Frame))
	l.capDefault(&c.Limits.InFlight, max(mib/8<<20, c.Limits.InFlightConnection))
}

// capDefault lowers a setting to most, unless it was set explicitly.
func (l *loader) capDefault(v *Size, most Size) {
	for _, f := range l.fields {
		if f.origin == Default && f.value.Addr().Interface() == v {
			*v = min(*v, most)
		}
	}
}
