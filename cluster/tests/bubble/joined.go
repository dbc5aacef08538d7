// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"time"

	"margay.dev/controlplane"
	"margay.dev/node"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/control"
)

// StartJoined starts the nodes n1, n2 and n3 on separate hosts and disks, and joins them by invitations. It applies the
// edits once to each. entry is only for connecting to the cluster. The catalog is stored on the real file system.
func (b *Bubble) StartJoined(edits ...func(*node.Config)) (entry *Node, nodes map[string]*Node) {
	t := b.t
	t.Helper()
	b.Network.SetWeather(Weather{Delay: time.Millisecond, TCPDelay: time.Millisecond})
	t.Cleanup(func() { time.Sleep(time.Second) }) // Raft's listener may end just after its node, and a bubble must outlast it
	began := time.Now().Add(-time.Hour)
	nodes = map[string]*Node{}
	var seeds []string
	for i := range 3 {
		name, host := fmt.Sprint("n", i+1), fmt.Sprint("10.0.0.", i+2)
		membership := &node.Membership{
			ControlListen: host + ":7424",
			Name:          name, PeerQUIC: b.peersOverQUIC(), TokenGrace: time.Hour, Dialer: b.Network.Dialer(netip.MustParseAddr(host)),
			Boot: func() time.Duration { return time.Since(began) },
		}
		if i > 0 {
			membership.Invitation = nodes["n1"].invite()
		}
		n := &Node{b: b, scheme: "margay://", disk: memfs.New(b.Rand("disk")), run: node.Run, cfg: node.Config{
			Dir: t.TempDir(), Listen: host + ":7420", HTTP: fmt.Sprint("127.0.0.1:", 7431+i), Version: "test", Membership: membership,
			Sockets: b.Network, Logger: slog.New(slog.NewTextHandler(testLog{t}, &slog.HandlerOptions{Level: slog.LevelWarn})).With("node", name),
		}}
		for _, edit := range edits {
			edit(&n.cfg)
		}
		n.listeners = []string{n.cfg.Listen, host + ":7422", membership.ControlListen, n.cfg.HTTP}
		if n.cfg.Kafka != nil {
			n.listeners = append(n.listeners, n.cfg.Kafka.Listen)
		}
		n.Boot()
		t.Cleanup(n.Stop)
		nodes[name], seeds = n, append(seeds, n.cfg.Listen)
	}
	return &Node{b: b, scheme: "margay://", seed: strings.Join(seeds, ","), info: nodes["n3"].info}, nodes
}

// invite waits for the node, which restarts as a cluster after its first invitation.
func (n *Node) invite() *controlplane.Invitation {
	t := n.b.t
	t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(time.Second) {
		issued, err := n.API().Invite(t.Context(), control.InvitationRequest{})
		if err == nil {
			var invitation *controlplane.Invitation
			if invitation, err = controlplane.ParseInvitation(issued.Token); err == nil {
				return invitation
			}
		}
		if time.Now().After(deadline) {
			t.Fatalf("invite a node: %v", err)
		}
	}
}

// SchemaRegistry returns the base URL of the node's schema registry, if [node.Config.SchemaRegistry] is set.
func (n *Node) SchemaRegistry() string { return n.info.SchemaRegistry }
