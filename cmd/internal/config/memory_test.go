// SPDX-License-Identifier: Apache-2.0

package config

import "testing"

func TestDefaultsFitMemoryLimit(t *testing.T) {
	for _, c := range []struct {
		cgroup int64
		set    Flag
		want   [4]Size // MiB of keys, groups, publishes and publishes per connection
	}{
		{want: [4]Size{1024, 256, 128, 64}},
		{cgroup: 64 << 30, want: [4]Size{1024, 256, 128, 64}},
		{cgroup: 512 << 20, want: [4]Size{128, 64, 64, 32}},
		{64 << 30, Flag{Path: "limits.memory", Value: "256MiB"}, [4]Size{64, 32, 32, 16}},
		{0, Flag{Path: "limits.memory", Value: "3GiB"}, [4]Size{768, 384, 128, 64}},
		{512 << 20, Flag{Path: "limits.memory", Value: "64GiB"}, [4]Size{16384, 8192, 128, 64}},
		{512 << 20, Flag{Path: "storage.key_memory", Value: "1GiB"}, [4]Size{1024, 64, 64, 32}},
		{512 << 20, Flag{Path: "limits.in_flight_per_connection", Value: "100MiB"}, [4]Size{128, 64, 100, 100}},
	} {
		in := Input{Memory: c.cgroup, Environ: []string{"HOME=" + t.TempDir()}}
		if c.set.Path != "" {
			in.Flags = []Flag{c.set}
		}
		r, err := Load(in)
		if err != nil {
			t.Fatal(err)
		}
		s, l := r.Config.Storage, r.Config.Limits
		if got := [4]Size{s.KeyMemory >> 20, s.GroupMemory >> 20, l.InFlight >> 20, l.InFlightConnection >> 20}; got != c.want {
			t.Errorf("cgroup limit %d with %+v: got %d MiB, want %d", c.cgroup, c.set, got, c.want)
		}
	}
}

func TestMemoryLimitRaisesOnlyDefaults(t *testing.T) {
	r := load(t, Input{Environ: []string{"HOME=/home/u", "MARGAY_LIMITS_MEMORY=64GiB", "MARGAY_STORAGE_GROUP_MEMORY=1MiB"}})
	if r.Config.Storage.GroupMemory != 1<<20 || r.Config.Storage.KeyMemory != 16<<30 {
		t.Errorf("the groups have %d bytes, and the keys %d", r.Config.Storage.GroupMemory, r.Config.Storage.KeyMemory)
	}
}

func TestDefaultConnectionWindowFollowsItsMaximum(t *testing.T) {
	c := load(t, Input{Environ: []string{"HOME=/home/u", "MARGAY_SESSION_MAX_CONNECTION_WINDOW=1MiB"}}).Config
	if c.Session.ConnectionWindow != 1<<20 {
		t.Errorf("the connection window is %d", c.Session.ConnectionWindow)
	}
}
