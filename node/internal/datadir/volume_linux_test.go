// SPDX-License-Identifier: Apache-2.0

package datadir

import "testing"

func TestDirectoriesOfOneFileSystemShareAVolume(t *testing.T) {
	dir := t.TempDir()
	volume := Volume(dir)
	if other := Volume(t.TempDir()); volume == "" || other != volume {
		t.Errorf("two temporary directories are on %q and %q", volume, other)
	}
	if Volume("/proc") == volume || Volume(dir+"/missing") != "" {
		t.Errorf("/proc is on %q, and a missing directory on %q", Volume("/proc"), Volume(dir+"/missing"))
	}
}
