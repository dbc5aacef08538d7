// SPDX-License-Identifier: Apache-2.0

package workload

import "testing"

func TestRegisterAdmitsOnlyChangesInDoubt(t *testing.T) {
	type read struct {
		version uint64
		value   int64
	}
	for name, c := range map[string]struct {
		reads []read
		sound bool
	}{
		"unchanged":              {[]read{{5, 1}, {6, 1}}, true},
		"stale":                  {[]read{{4, 9}}, true},
		"in doubt":               {[]read{{5, 1}, {6, 2}}, true},
		"refused":                {[]read{{6, 9}}, false},
		"two of the one version": {[]read{{6, 2}, {7, 3}}, false},
		"repeated":               {[]read{{6, 2}, {7, 1}}, false},
	} {
		r, sound := register{version: 5, value: 1, inDoubt: []int64{2, 3}}, true
		for _, got := range c.reads {
			sound = sound && r.observe(got.version, got.value) == nil
		}
		if sound != c.sound {
			t.Errorf("%s: sound is %v", name, sound)
		}
	}
}
