// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/exit"
	"margay.dev/controlplane/identity"
)

type certFlags struct {
	dir, out, cluster, role string
	hosts                   []string
	roleGiven               bool
	rotate, finish          bool
}

var certRoles = []string{string(identity.RoleBroker), string(identity.RoleControlPlane), string(identity.RoleGateway)}

func (a *app) certCommand() *cobra.Command {
	var f certFlags
	cmd := &cobra.Command{
		Use:   "cert [NAME...]",
		Short: "Create a cluster's CA and node certificates",
		Long: `Write NAME.crt and NAME.key for each broker or control-plane instance. If the directory has no CA,
first create ca.crt, ca.key and controlplane.secret. Only --rotate replaces an existing CA.

A certificate is valid for two years, for NAME, every --host and the loopback addresses. To renew
it, run "margay cert NAME" with the same directories. Without --host it keeps its hosts, and without
--role a gateway's certificate stays a gateway's.

Copy ca.crt, NAME.crt and NAME.key to each node. Copy controlplane.secret to control-plane hosts
only. No node needs ca.key. --out collects exactly the files that a --role needs in a separate
directory. A gateway's certificate cannot be used to join the cluster.

--rotate adds a new CA to ca.crt, which issues all later certificates, and --finish-rotation removes the
old one. Each prints the steps that must follow. Joined nodes use "margay ca" instead.`,
		Example: `  margay cert --dir certs cp1 b1 b2 b3
  margay cert --dir certs --host b1.example.com --host 192.0.2.1 b1
  margay cert --dir ca --out for-cp1 --role controlplane cp1`,
		Args:        cobra.ArbitraryArgs,
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, names []string) error {
			f.roleGiven = cmd.Flags().Changed("role")
			if f.rotate || f.finish {
				return a.rotateCert(&f, names)
			}
			return a.cert(&f, names)
		},
	}
	cmd.Flags().StringVar(&f.dir, "dir", "certs", "directory of the CA and the certificates")
	cmd.Flags().StringVar(&f.cluster, "cluster", "", "name of the cluster, stored in a new CA (default random)")
	cmd.Flags().StringSliceVar(&f.hosts, "host", nil, "additional host name or IP address of the nodes; may be repeated")
	cmd.Flags().StringVar(&f.out, "out", "", "directory for the nodes' files (default --dir)")
	cmd.Flags().StringVar(&f.role, "role", string(identity.RoleBroker), "broker, controlplane or gateway")
	cmd.Flags().BoolVar(&f.rotate, "rotate", false, "create a new CA, and trust it in addition to the current one")
	cmd.Flags().BoolVar(&f.finish, "finish-rotation", false, "stop trusting the CA that --rotate has replaced")
	command.Complete(cmd, "role", certRoles...)
	return cmd
}

func (a *app) cert(f *certFlags, names []string) error {
	if !slices.Contains(certRoles, f.role) {
		return exit.Misuse("--role %q: want broker, controlplane or gateway", f.role)
	}
	if len(names) == 0 && len(f.hosts) > 0 {
		return exit.Misuse("--host needs the NAME of a node")
	}
	for _, name := range names {
		if err := identity.CheckNode(name, f.hosts...); err != nil {
			return exit.Misuse("%w", err)
		}
	}
	refused := func(err error) error {
		return &exit.Error{Err: err, Code: exit.Refused, Do: "check --dir, --out and --cluster; issuing a certificate needs ca.crt and ca.key"}
	}
	created, err := identity.CreateCA(f.dir, f.cluster)
	if err != nil {
		return refused(err)
	}
	if created {
		if err := a.printCertificate(f.dir, "ca"); err != nil {
			return err
		}
	}
	out, role := cmp.Or(f.out, f.dir), identity.Role("")
	if f.roleGiven {
		role = identity.Role(f.role)
	}
	if err := identity.Provision(f.dir, out, role, names, f.hosts); err != nil {
		return refused(err)
	}
	if !created && len(names) == 0 {
		a.Note("keeping the CA in %s", f.dir)
	}
	for _, name := range names {
		if err := a.printCertificate(out, name); err != nil {
			return err
		}
	}
	return nil
}

func (a *app) printCertificate(dir, name string) error {
	cert, key := filepath.Join(dir, name+".crt"), filepath.Join(dir, name+".key")
	return a.PrintOutcome(map[string]string{"name": name, "certificate": cert, "key": key}, cert, "wrote "+cert+" and "+key)
}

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
	a.Warn("%s", a.Lines(advice))
	return nil
}
