// SPDX-License-Identifier: Apache-2.0

package main

import (
	"net"
	"strings"
	"testing"
)

// relocate makes an unpacked package use the current directory as its root.
const relocate = `sed -Ei "s#(/etc|/var/lib|/usr/bin)/margay#$PWD&#g" etc/margay/* usr/lib/systemd/system/*`

// runUnits runs the services of an unpacked package. Only their root directory and ports differ
// from an installed one.
func (u *user) runUnits() {
	u.run(relocate)
	const roundTrip = "; margay stream create s; margay pub s hello; margay sub s --end"

	u.start(u.unit("margay") + anyPorts)
	contains(u.t, u.run("export MARGAY_CONTEXT=var/lib/margay/serve/data/context.yaml"+roundTrip), "hello")
	u.runStandbyUnit()

	u.run("margay cert --dir etc/margay/certs --host 127.0.0.1 b1 cp1")
	controlPlane := u.start(u.unit("margay-controlplane") + " --listen 127.0.0.1:0")
	u.run("sed -i s#https://127.0.0.1:7421#" + controlPlane.HTTP + "# etc/margay/*.*")
	broker := u.start(u.unit("margay-broker") + anyPorts + " --peer-listen 127.0.0.1:0")
	address := strings.TrimPrefix(broker.Address, "margay://")
	u.run("sed -i s#127.0.0.1:7420#" + address + "# etc/margay/gateway.env")
	context := "export MARGAY_CONTEXT=var/lib/margay/controlplane/admin.yaml"
	u.run(context + `; timeout 60 sh -c 'until grep -q ` + address + ` $MARGAY_CONTEXT; do sleep 0.1; done'`)
	contains(u.t, u.run(context+roundTrip), "hello")
	u.start(u.unit("margay-gateway") + " --listen 127.0.0.1:0")
}

// runStandbyUnit starts a standby of the running node, and waits for its report.
func (u *user) runStandbyUnit() {
	const onPrimary = "export MARGAY_CONTEXT=var/lib/margay/serve/data/context.yaml; "
	u.run("mkdir -p var/lib/margay/standby")
	u.run(onPrimary + "margay key create standby --grant backup --context-out var/lib/margay/standby/primary.yaml")
	u.start("trap '' HUP; " + u.unit("margay-standby")) // the unit has no reload
	u.run(onPrimary + `timeout 60 sh -c 'until margay standby list | grep -q following; do sleep 0.1; done'`)
}

// unit translates a systemd unit into a shell script.
func (u *user) unit(name string) string {
	setup, start := "set -a; ", ""
	for line := range strings.SplitSeq(read(u.dir, "usr/lib/systemd/system", name+".service"), "\n") {
		switch key, value, _ := strings.Cut(line, "="); key {
		case "Environment":
			setup += value + "; "
		case "EnvironmentFile":
			setup += ". " + value + "; "
		case "StateDirectory":
			setup += "mkdir -p var/lib/" + value + "; "
		case "ExecStart":
			start = "exec " + value
		}
	}
	return setup + start
}

// joinUnits follows the install page's steps for three hosts. Each host is an unpacked package with
// its own loopback ports.
func joinUnits(t *testing.T, dist string) {
	names, controls := []string{"a", "b", "c"}, freeAddresses(t, 3)
	var hosts []*user
	var starting []func() server
	for i, name := range names {
		u := newUser(t, "DIST="+dist, "MARGAY_CLUSTER_NAME="+name, "MARGAY_CLUSTER_CONTROL_LISTEN="+controls[i],
			"MARGAY_CLUSTER_PEER_LISTEN=127.0.0.1:0", "MARGAY_CONTEXT=var/lib/margay/serve/data/context.yaml")
		u.run(`dpkg-deb --raw-extract "$DIST"/*.deb .; echo ` + strings.Repeat("0f", 32) + " > secret; " + relocate)
		u.run(strings.NewReplacer(
			"sudo systemctl", "true", "sudo ", "", "-o margay ", "", "/etc/margay", u.dir+"/etc/margay",
			"a.example", "a="+controls[0], "b.example", "b="+controls[1], "c.example", "c="+controls[2],
		).Replace(u.commandsBelow("Three hosts with systemd")))
		hosts = append(hosts, u)
		starting = append(starting, u.spawn(u.unit("margay")+anyPorts))
	}
	for _, ready := range starting {
		ready()
	}
	hosts[0].run("margay stream create s --replicas 3; margay pub s hello --timeout 60s")
	contains(t, hosts[2].run("margay sub s --end --timeout 60s"), "hello")
}

func freeAddresses(t *testing.T, n int) (addresses []string) {
	for range n {
		l := must(new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0"))
		defer l.Close() // only after the loop, so that the ports differ
		addresses = append(addresses, l.Addr().String())
	}
	return addresses
}
