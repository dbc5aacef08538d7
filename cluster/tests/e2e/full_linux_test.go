// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"margay.dev/cluster/process"
	"margay.dev/wire/control"
)

// The node restarts on a small file system without a free byte, in a mount namespace of its own.
func TestServeStartsOnFullDisk(t *testing.T) {
	t.Parallel()
	const mount = `mount -t tmpfs -o size=32m tmpfs "$0"`
	if out, err := exec.Command("unshare", "-rm", "sh", "-c", mount, t.TempDir()).CombinedOutput(); err != nil {
		t.Skipf("cannot mount a private file system: %v %s", err, out)
	}
	first := process.Start(t, process.Config{})
	create(t, first, control.StreamSpec{Name: "s"})
	first.Must(nil, "pub", "s", "stored")
	first.Stop()
	saved := t.TempDir()
	if err := os.CopyFS(saved, os.DirFS(first.Data())); err != nil {
		t.Fatal(err)
	}
	full := process.Config{
		Data: first.Data(),
		Wrap: []string{"unshare", "-rm", "sh", "-c", mount + ` && cp -r "$1/." "$0" && { cat /dev/zero >"$0/filler"; shift; exec "$@"; }`, first.Data(), saved},
	}
	for _, changed := range [][]string{nil, {"--advertise", "localhost", "--set", "tls.names=new.test"}} {
		full.Args = append([]string{"--listen", first.Address(), "--http", strings.TrimPrefix(first.HTTP(), "http://")}, changed...)
		p := process.Start(t, full)
		if got := first.Must(nil, "sub", "s", "--from", "earliest", "--end", "-o", "raw"); got != "stored\n" {
			t.Errorf("read %q", got)
		}
		first.Must(nil, "stream", "delete", "s", "--yes")
		p.Kill()
	}
}
