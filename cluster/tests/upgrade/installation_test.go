// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// installation selects the binary and further flags of each process of a cluster. A change applies at
// the process's next start.
type installation struct {
	t        *testing.T
	launcher string // the cluster's binary
}

// install gives the named processes the released binary.
func install(t *testing.T, names ...string) installation {
	t.Helper()
	script, err := filepath.Abs(filepath.Join("testdata", "launch.sh"))
	must(t, err)
	in := installation{t, filepath.Join(t.TempDir(), "margay")}
	must(t, os.Symlink(script, in.launcher))
	for _, name := range names {
		in.use(name, *released)
	}
	return in
}

func (in installation) use(name, binary string, flags ...string) {
	in.t.Helper()
	in.script(name, fmt.Sprintf(`exec %q "$@" %s`, binary, strings.Join(flags, " ")))
}

// script sets the shell command that starts a process.
func (in installation) script(name, command string) {
	in.t.Helper()
	must(in.t, os.WriteFile(in.launcher+"."+name, []byte(command), 0o600))
}
