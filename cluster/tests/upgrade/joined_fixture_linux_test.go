// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/process"
	"margay.dev/node"
	"margay.dev/node/faults"
	"margay.dev/wire/control"
)

// Joined nodes find each other at the addresses in their catalog. These tests therefore run in a
// network of their own, where the same addresses are always free.

func nodeName(i int) string { return fmt.Sprint("n", i+1) }

// nodeFlags returns the flags of a fixture's node. The store's directory may be empty, for none.
func nodeFlags(i int, m *machine, store string) []string {
	flags := []string{"--name", nodeName(i), "--listen", "0.0.0.0:7420", "--advertise", m.ip, "--set", longSessionSetting}
	if store != "" {
		flags = append(flags, "--set", storeSetting(store))
	}
	return flags
}

func (o *outsider) site(machines []*machine) site {
	var seeds []string
	for _, m := range machines {
		seeds = append(seeds, m.ip+":9092")
	}
	return secureSite(*o.cc, seeds...)
}

func TestWriteFixturesOfJoinedNodes(t *testing.T) {
	needWriting(t)
	if !inOwnNetwork(t) {
		return
	}
	machines := []*machine{newMachine(t, 1), newMachine(t, 2), newMachine(t, 3)}
	store := t.TempDir()
	machines[0].serve(*released, nodeFlags(0, machines[0], store)...)
	o := newOutsider(t, machines[0].context())
	invitation := o.margay("node", "invite", "--count", "2", "-o", "raw")
	for i := 1; i < len(machines); i++ {
		machines[i].serve(*released, append(nodeFlags(i, machines[i], store), "--join", invitation)...)
	}
	o.awaitRedundancy()
	o.margay("stream", "create", "versions") // a cluster gets its format version with its first log
	o = o.rotateCA()
	h := fillSite(t, o.site(machines))
	h.CA = new(o.onlyCA())
	o.awaitRedundancy(h.logs()...)

	for _, m := range machines {
		must(t, m.node.Signal(syscall.SIGTERM))
	}
	fixture := newFixture(t, "joined", h)
	for i, m := range machines {
		<-m.node.Exited()
		keep(t, fixture, nodeName(i), m.data())
	}
	if h.Tiered > 0 {
		keepStore(t, fixture, store)
	}
	must(t, control.SaveContext(filepath.Join(fixture, "context.yaml"), o.cc))
}

// rotateCA replaces the nodes' CA, and returns a workstation that trusts only the new one.
func (o *outsider) rotateCA() *outsider {
	o.t.Helper()
	for _, command := range []string{"rotate", "finish"} {
		o.margay("ca", command)
		cc := *o.cc
		cc.CA = o.margay("ca", "status", "-o", "raw") + "\n"
		o = newOutsider(o.t, &cc)
	}
	return o
}

// onlyCA returns the nodes' CA. It fails the test if a rotation is unfinished.
func (o *outsider) onlyCA() control.CAAuthority {
	o.t.Helper()
	var status control.CAStatus
	must(o.t, json.Unmarshal([]byte(o.margay("ca", "status", "-o", "json")), &status))
	if len(status.Authorities) != 1 || len(status.Pending) > 0 {
		o.t.Fatalf("a rotation of the CA is unfinished: %+v", status)
	}
	return status.Authorities[0]
}

// extendCA signs a member's CA again, so that the fixture outlives it, and returns the certificate.
// The node renews its own certificate.
func extendCA(t *testing.T, data string) []byte {
	t.Helper()
	certs := filepath.Join(node.MemberDir(data), "certs")
	pair, err := tls.X509KeyPair(readFile(t, certs, "ca.crt"), readFile(t, certs, "ca.key"))
	must(t, err)
	ca := pair.Leaf
	ca.NotAfter = time.Now().AddDate(10, 0, 0)
	der, err := x509.CreateCertificate(rand.Reader, ca, ca, ca.PublicKey, pair.PrivateKey)
	must(t, err)
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	must(t, os.WriteFile(filepath.Join(certs, "ca.crt"), text, 0o600))
	return text
}

func TestReleasedJoinedClusterOpens(t *testing.T) {
	t.Parallel()
	for _, fixture := range fixturesOf(t, "joined") {
		t.Run(fixtureName(fixture), func(t *testing.T) {
			t.Parallel()
			want := loadHeld(t, fixture)
			if want.CA != nil && time.Until(want.CA.ExpiresAt) < 365*24*time.Hour {
				t.Skip("a rotated CA is in the catalog, where it cannot be extended: write the fixture again")
			}
			if !inOwnNetwork(t) {
				return
			}
			var store string
			if want.Tiered > 0 {
				store = copyStore(t, fixture)
			}
			cc, err := control.LoadContext(filepath.Join(fixture, "context.yaml"))
			must(t, err)
			machines := []*machine{newMachine(t, 1), newMachine(t, 2), newMachine(t, 3)}
			for i, m := range machines {
				copyDir(t, m.data(), filepath.Join(fixture, nodeName(i)))
				if want.CA == nil {
					cc.CA = string(extendCA(t, m.data()))
				}
			}
			table := filepath.Join(t.TempDir(), "faults")
			must(t, faults.Create(table))
			startAll := func() {
				for i, m := range machines {
					m.spawn(process.Binary(t), slices.Concat(nodeFlags(i, m, store), setFlags(want.kafkaSettings()), []string{"--faults", table})...)
				}
				for _, m := range machines {
					m.awaitReady()
				}
			}
			startAll()

			o := newOutsider(t, cc)
			o.awaitRedundancy(want.logs()...)
			for _, log := range want.logs() {
				if out := operator.Run(t, *cc, 0, "shard", "verify", log, "--wait=1m"); !strings.Contains(out, "n1,n2,n3") {
					t.Errorf("%s is not on all nodes:\n%s", log, out)
				}
			}
			if want.CA != nil && o.onlyCA().Fingerprint != want.CA.Fingerprint {
				t.Errorf("the CA is %+v, want %+v", o.onlyCA(), want.CA)
			}
			s := o.site(machines)
			holds(t, s, s.connect(t), want)
			loginsHold(t, s, want.Logins)
			kafkaHolds(t, s, want.Kafka)
			shareGroupHolds(t, s, want.Shared)
			o.nodesLast(machines, table, startAll)
			noCopyWasLost(t, *cc)
		})
	}
}

// nodesLast closes the nodes' control ports with their shared table of faults, and kills a leader, while every
// shard must accept writes. It then kills and starts all nodes.
func (o *outsider) nodesLast(machines []*machine, table string, startAll func()) {
	const controlPort = 7423
	t, s := o.t, o.site(machines)
	t.Helper()
	shards, err := s.control(t).Shards(within(t), control.DefaultTenant, control.DefaultNamespace, "versions")
	must(t, err)
	var dirs []string
	var leader *machine
	for i, m := range machines {
		dirs = append(dirs, m.data())
		if nodeName(i) == shards[0].Leader {
			leader = m
		}
	}
	if leader == nil {
		t.Fatalf("no node leads %+v", shards[0])
	}
	failOver := func(w *writer) {
		awaitElections(t, dirs)
		must(t, faults.Set(table, controlPort, faults.DropSent|faults.DropReceived))
		end(leader.node, os.Kill)
		w.write()
	}
	restart := func(*writer) {
		for _, m := range machines {
			end(m.node, os.Kill)
		}
		must(t, faults.Set(table, controlPort, 0))
		startAll()
		o.awaitRedundancy()
	}
	lasts(t, s, dirs, failOver, restart)
}
