// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"os"
	"os/exec"
	"testing"
	"testing/fstest"

	"margay.dev/cluster/process"
)

// The node runs in a private mount namespace, where its /proc entries describe a cgroup hierarchy
// made of plain files.
func TestMemoryLimitIsReadFromCgroup(t *testing.T) {
	t.Parallel()
	const (
		script = `mount --bind "$0/cgroup" /proc/$$/cgroup && mount --bind "$0/mountinfo" /proc/$$/mountinfo && exec "$@"`
		v1, v2 = "cgroup cgroup rw,memory", "cgroup2 cgroup2 rw"
		limit  = "536870912"
	)
	for name, c := range map[string]struct{ mount, cgroup, file string }{
		"v1":        {v1, "4:memory:/pod/node", "pod/node/memory.limit_in_bytes"},
		"v2":        {v2, "0::/pod/node", "pod/node/memory.max"},
		"v2 parent": {v2, "0::/pod/node", "pod/memory.max"},
	} {
		dir := t.TempDir()
		files := fstest.MapFS{
			"cgroup":              {Data: []byte(c.cgroup + "\n")},
			"mountinfo":           {Data: []byte("30 20 0:26 / " + dir + " rw - " + c.mount + "\n")},
			"pod/node/memory.max": {Data: []byte("max\n")},
		}
		files[c.file] = &fstest.MapFile{Data: []byte(limit + "\n")}
		if err := os.CopyFS(dir, files); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.Command("unshare", "-rm", "sh", "-c", script, dir, "true").CombinedOutput(); err != nil {
			t.Skipf("cannot mount in a private namespace: %v %s", err, out)
		}
		p := process.Start(t, process.Config{Wrap: []string{"unshare", "-rm", "sh", "-c", script, dir}})
		s, err := p.Control().Status(within(t))
		if err != nil || s.Memory.LimitBytes != 384<<20 || s.InFlight.Limit != 64<<20 {
			t.Errorf("%s: memory %+v, in flight %+v, %v", name, s.Memory, s.InFlight, err)
		}
		p.Kill()
	}
}
