// SPDX-License-Identifier: Apache-2.0

package pgserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// ErrNoPgBouncer reports that PgBouncer is not installed.
var ErrNoPgBouncer = errors.New("PgBouncer is not installed: install the pgbouncer package")

// StartPgBouncer starts a PgBouncer in front of the server and returns its connection string. The
// mode is "session" or "transaction". The caller must call stop.
func (s *Server) StartPgBouncer(ctx context.Context, mode string) (url string, stop func(), err error) {
	program, _ := exec.LookPath("pgbouncer") // only root has Debian's directory on its PATH
	if program, err = exec.LookPath(cmp.Or(program, "/usr/sbin/pgbouncer")); err != nil {
		return "", nil, ErrNoPgBouncer
	}
	port, portErr := freePort()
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
	err = errors.Join(portErr, os.WriteFile(base+".ini", config, 0o600), chown(base+".ini"),
		os.WriteFile(base+".users", fmt.Appendf(nil, "%q %q\n", "margay", s.Password), 0o600), chown(base+".users"))
	if err != nil {
		return "", nil, err
	}
	cmd := exec.CommandContext(ctx, program, base+".ini")
	cmd.Dir, cmd.SysProcAttr = s.Dir, attributes(false)
	if err := cmd.Start(); err != nil {
		return "", nil, err
	}
	stop = func() {
		_ = cmd.Process.Kill() // it may have exited
		_ = cmd.Wait()
	}
	url = (&Server{Port: port, Password: s.Password}).URL()
	if err := poll(ctx, func(ctx context.Context) bool { return Exec(ctx, url, "SELECT 1") == nil }); err != nil {
		log, _ := os.ReadFile(base + ".log") // missing if PgBouncer did not start
		stop()
		return "", nil, fmt.Errorf("start pgbouncer: %w\n%s", err, log)
	}
	return url, stop, nil
}
