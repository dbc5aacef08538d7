// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"margay.dev/wire/await"
	"margay.dev/wire/control"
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

func raiseToNewest(t *testing.T, api *control.Client) {
	t.Helper()
	var err error
	wait := await.Poll{Every: 100 * time.Millisecond, Explain: func() string { return fmt.Sprint(err) }}
	wait.True(t, "the format version to rise", func() bool {
		_, err = api.RaiseFormat(t.Context(), control.NewestFormat()) // the last upgrade may not have been reported yet
		return err == nil
	})
	awaitFormat(t, api, control.NewestFormat())
}
