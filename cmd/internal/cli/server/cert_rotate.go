// SPDX-License-Identifier: Apache-2.0

package server

import (
	"path/filepath"
	"strings"

	"margay.dev/cmd/internal/exit"
	"margay.dev/controlplane/identity"
)

const afterCertRotate = `ca.crt now lists the new CA and the old one. Complete each step everywhere before the next:
  1. Copy ca.crt to every instance, broker and gateway, and restart them one at a time.
  2. Put ca.crt into Kafka clients, context files, proxies, probes and Prometheus, and restart programs that
     hold the old one. A stored context follows with its next command, so run one with each.
  3. Run "margay cert NAME" for every process, copy its files, and send brokers and gateways SIGHUP.
  4. Run "margay signing-key rotate --delay 0", and "margay signing-key revoke" for each older key.
  5. Run "margay cert --finish-rotation".`

const afterCertFinish = `ca.crt now lists only the new CA. The old one stays valid wherever it is still trusted:
  1. Copy ca.crt to every instance, broker and gateway, and restart them one at a time.
  2. Put ca.crt into Kafka clients, context files, proxies, probes and Prometheus. A stored context follows
     with its next command.`

// rotateCert changes the CAs in a directory. It issues nothing, because the other processes would refuse a
// certificate from the new CA until they have restarted.
func (a *app) rotateCert(f *certFlags, names []string) error {
	switch {
	case f.rotate && f.finish:
		return exit.Misuse("--rotate and --finish-rotation are separate steps")
	case len(names) > 0 || len(f.hosts) > 0 || f.out != "" || f.cluster != "" || f.roleGiven:
		return exit.Misuse("--rotate and --finish-rotation take only --dir")
	}
	change, advice := identity.RotateCA, afterCertRotate
	if f.finish {
		change, advice = identity.FinishCARotation, afterCertFinish
	}
	if err := change(f.dir); err != nil {
		return &exit.Error{Err: err, Code: exit.Refused, Do: "check that --dir is the directory with ca.crt and ca.key"}
	}
	file := filepath.Join(f.dir, "ca.crt")
	if err := a.PrintOutcome(map[string]string{"name": "ca", "certificate": file}, file, "wrote "+file); err != nil {
		return err
	}
	for line := range strings.SplitSeq(advice, "\n") {
		a.Warn("%s", line)
	}
	return nil
}
