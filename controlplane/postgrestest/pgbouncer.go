// SPDX-License-Identifier: Apache-2.0

package postgrestest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// PgBouncer starts a PgBouncer in front of the server and returns its connection string. The mode
// is "session" or "transaction". If PgBouncer is not installed, the test is skipped, or fails if CI
// is "true".
func (s *Server) PgBouncer(t testing.TB, mode string) string {
	t.Helper()
	program, _ := exec.LookPath("pgbouncer") // only root has Debian's directory on its PATH
	program, err := exec.LookPath(cmp.Or(program, "/usr/sbin/pgbouncer"))
	if err != nil && os.Getenv("CI") != "true" {
		t.Skip("PgBouncer is not installed: install the pgbouncer package")
	}
	port, portErr := freePort(t.Context())
	base := filepath.Join(s.Dir, fmt.Sprint("pgbouncer-", port))
	// Round-robin makes a client meet other server connections as early as possible.
	config := fmt.Appendf(nil, `[databases]
postgres = host=127.0.0.1 port=%d
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
auth_type = scram-sha-256
auth_file = %[3]s.users
logfile = %[3]s.log
pool_mode = %[4]s
server_round_robin = 1
`, s.Port, port, base, mode)
	err = errors.Join(err, portErr, os.WriteFile(base+".ini", config, 0o600), chown(base+".ini"),
		os.WriteFile(base+".users", fmt.Appendf(nil, "%q %q\n", "margay", s.Password), 0o600), chown(base+".users"))
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), program, base+".ini")
	cmd.Dir, cmd.SysProcAttr = s.Dir, attributes(false)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
	url := (&Server{Port: port, Password: s.Password}).URL()
	if err := poll(t.Context(), func(ctx context.Context) bool { return execute(ctx, url, "SELECT 1") == nil }); err != nil {
		log, _ := os.ReadFile(base + ".log") // missing if PgBouncer did not start
		t.Fatalf("start pgbouncer: %v\n%s", err, log)
	}
	return url
}
