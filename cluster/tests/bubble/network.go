// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"container/heap"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/quic-go/quic-go/testutils/simnet"

	"margay.dev/wire/wait"
)

// Weather sets how a network treats packets. With the zero value, each arrives immediately, once
// and in order. Loss and jitter delay the data of TCP connections to native ports, which stays in order.
type Weather struct {
	Delay     time.Duration // delay of each packet
	Jitter    time.Duration // up to which more is added; packets overtake each other with it
	Loss      float64       // share of packets that never arrive
	Duplicate float64       // share that arrives twice, the second one up to a second later

	// TCPDelay is the delay of each write on TCP connections that are dialed from now on. If it is set,
	// they buffer writes as sockets do. Otherwise a write blocks until the other end has read it.
	TCPDelay time.Duration
}

// Network carries the packets between hosts, and connections of streams.
type Network struct {
	mu        sync.Mutex
	rng       *rand.Rand
	weather   Weather
	cuts      map[cut]bool
	distances map[cut]time.Duration
	downlinks map[netip.Addr]*downlink
	hosts     map[netip.AddrPort]*host
	listeners map[string]*listener
	native    map[netip.AddrPort]bool // addresses that have had a UDP socket
	dialers   map[netip.Addr]*dialer
	firewall  firewall
	mtu       int           // size of the largest IP packet; zero for no limit
	changed   chan struct{} // closed and replaced by Heal
	closed    bool
	running   sync.WaitGroup
	life      context.Context //nolint:containedctx // ends when the network closes
	end       context.CancelFunc

	lastHost, lastPort uint16
}

// cut is a direction in which nothing gets through.
type cut struct{ from, to netip.Addr }

// NewNetwork returns a network that closes when the test ends, after everything that is started
// later. Call it inside a bubble of [testing/synctest]. rng decides the packets' fates.
func NewNetwork(t testing.TB, rng *rand.Rand) *Network {
	n := &Network{
		rng: rng, cuts: map[cut]bool{}, hosts: map[netip.AddrPort]*host{}, listeners: map[string]*listener{},
		weather: Weather{Delay: 5 * time.Millisecond}, downlinks: map[netip.Addr]*downlink{},
		native: map[netip.AddrPort]bool{}, dialers: map[netip.Addr]*dialer{}, changed: make(chan struct{}),
		distances: map[cut]time.Duration{},
	}
	n.life, n.end = context.WithCancel(context.Background())
	t.Cleanup(n.close)
	return n
}

// SetWeather changes how packets are treated from now on.
func (n *Network) SetWeather(w Weather) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.weather = w
}

// SetDistance adds a delay in each direction between two hosts, for both transports.
func (n *Network) SetDistance(a, b netip.Addr, oneWay time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.distances[cut{a, b}] = oneWay
	n.distances[cut{b, a}] = oneWay
}

// Cut drops all packets from one address to another, until Heal. The zero address matches every
// address. TCP connections to native ports stall instead.
func (n *Network) Cut(from, to netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts[cut{from, to}] = true
}

// CutOff isolates a host in both directions.
func (n *Network) CutOff(at netip.Addr) {
	n.Cut(at, netip.Addr{})
	n.Cut(netip.Addr{}, at)
}

// SetMTU drops the IP packets above a size without notice, until Heal. TCP does not learn of the limit, so
// a connection stalls at its first large write.
func (n *Network) SetMTU(mtu int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mtu = mtu
}

// exceedsMTU is called with mu held.
func (n *Network) exceedsMTU(packet int) bool { return n.mtu > 0 && packet > n.mtu }

// Heal ends every cut, and removes the firewall and the MTU.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.cuts)
	n.firewall = admitTCP
	n.mtu = 0
	close(n.changed)
	n.changed = make(chan struct{})
}

// isCut is called with mu held.
func (n *Network) isCut(from, to netip.Addr) bool {
	return n.cuts[cut{from, to}] || n.cuts[cut{from, netip.Addr{}}] || n.cuts[cut{netip.Addr{}, to}]
}

// host is a socket and the packets that are on their way to it.
type host struct {
	conn *simnet.SimConn

	mu     sync.Mutex
	queue  queue
	count  uint64
	wake   chan struct{}
	ended  chan struct{}
	ending sync.Once
}

// Socket opens a UDP socket. A later one at the same address takes its place, as a new process on a host does.
func (n *Network) Socket(at netip.AddrPort) net.PacketConn {
	h := &host{wake: make(chan struct{}, 1), ended: make(chan struct{})}
	addr := net.UDPAddrFromAddrPort(at)
	n.mu.Lock()
	defer n.mu.Unlock()
	h.conn = simnet.NewBlockingSimConn(addr, router{n, h})
	if n.closed {
		h.end()
		return &socket{h.conn, h}
	}
	n.hosts[at] = h
	n.running.Go(h.run)
	return &socket{h.conn, h}
}

// NewHost returns an unused host address.
func (n *Network) NewHost() netip.Addr {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lastHost++
	return netip.AddrFrom4([4]byte{10, 1, byte(n.lastHost >> 8), byte(n.lastHost)})
}

// ClientSocket opens a socket at a port of a host that is free.
func (n *Network) ClientSocket(at netip.Addr) net.PacketConn {
	return n.Socket(n.freePort(at))
}

func (n *Network) freePort(at netip.Addr) netip.AddrPort {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lastPort++
	return netip.AddrPortFrom(at, 1024+n.lastPort%60_000)
}

// bind returns the address of a new listener. Port 0 takes a free one, and localhost or an empty host
// means loopback.
func (n *Network) bind(address string) (netip.AddrPort, error) {
	if host, port, err := net.SplitHostPort(address); err == nil && (host == "" || host == "localhost") {
		address = net.JoinHostPort("127.0.0.1", port)
	}
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return at, fmt.Errorf("listen %s: %w", address, err)
	}
	if at.Port() == 0 {
		return n.freePort(at.Addr()), nil
	}
	return at, nil
}

// socket ends its host when it is closed.
type socket struct {
	*simnet.SimConn
	host *host
}

func (s *socket) Close() error {
	s.host.end()
	return s.SimConn.Close()
}

// Silence drops everything that the socket at an address sends from now on, without an error. The
// returned function closes the socket.
func (n *Network) Silence(at netip.AddrPort) (end func()) {
	n.mu.Lock()
	h := n.hosts[at]
	delete(n.hosts, at)
	n.mu.Unlock()
	if h == nil {
		return func() {}
	}
	return h.end
}

// router is a host's way into the network.
type router struct {
	network *Network
	host    *host
}

// AddNode implements simnet.Router. Hosts are added by Socket.
func (router) AddNode(net.Addr, simnet.PacketReceiver) {}

// SendPacket implements simnet.Router. A packet that is lost is no error: its sender cannot know.
func (r router) SendPacket(p simnet.Packet) error {
	from, to, err := ends(p)
	if err != nil {
		return err
	}
	n := r.network
	n.mu.Lock()
	defer n.mu.Unlock()
	w := &n.weather
	target := n.hosts[to]
	if n.hosts[from] != r.host || target == nil || n.isCut(from.Addr(), to.Addr()) || n.rng.Float64() < w.Loss {
		return nil
	}
	if n.exceedsMTU(len(p.Data) + packetHeaders) {
		return nil
	}
	now := time.Now()
	delay := w.Delay + n.distances[cut{from.Addr(), to.Addr()}]
	if link := n.downlinks[to.Addr()]; link != nil && from.Addr() != to.Addr() {
		if link.busyUntil.Sub(now) > maxQueueing {
			return nil
		}
		delay += link.occupy(len(p.Data) + packetHeaders)
	}
	if w.Jitter > 0 {
		delay += time.Duration(n.rng.Int64N(int64(w.Jitter)))
	}
	target.add(p, now.Add(delay))
	if n.rng.Float64() < w.Duplicate {
		target.add(p, now.Add(delay+time.Duration(n.rng.Int64N(int64(time.Second)))))
	}
	return nil
}

func ends(p simnet.Packet) (from, to netip.AddrPort, err error) {
	f, ok1 := p.From.(*net.UDPAddr)
	t, ok2 := p.To.(*net.UDPAddr)
	if !ok1 || !ok2 {
		return from, to, fmt.Errorf("packet from %v to %v: want UDP addresses", p.From, p.To)
	}
	return unmapped(f.AddrPort()), unmapped(t.AddrPort()), nil
}

func unmapped(a netip.AddrPort) netip.AddrPort { return netip.AddrPortFrom(a.Addr().Unmap(), a.Port()) }

func (h *host) end() { h.ending.Do(func() { close(h.ended); _ = h.conn.Close() }) }

func (h *host) add(p simnet.Packet, at time.Time) {
	h.mu.Lock()
	h.count++
	heap.Push(&h.queue, arrival{p, at, h.count})
	h.mu.Unlock()
	wait.Signal(h.wake)
}

// next returns the packet that is due, or the time until one is.
func (h *host) next() (p simnet.Packet, due bool, wait time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.queue) == 0 {
		return p, false, 24 * time.Hour
	}
	if wait = time.Until(h.queue[0].at); wait > 0 {
		return p, false, wait
	}
	return heap.Pop(&h.queue).(arrival).packet, true, 0
}

// run delivers each packet at its time. Packets that are due together arrive in the order in which
// they were sent.
func (h *host) run() {
	for {
		p, due, wait := h.next()
		if due {
			h.conn.RecvPacket(p)
			continue
		}
		t := time.NewTimer(wait)
		select {
		case <-t.C:
		case <-h.wake:
		case <-h.ended:
			t.Stop()
			return
		}
		t.Stop()
	}
}

type arrival struct {
	packet simnet.Packet
	at     time.Time
	order  uint64
}

// queue is a heap of arrivals, the next one first.
type queue []arrival

func (q queue) Len() int      { return len(q) }
func (q queue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q queue) Less(i, j int) bool {
	if c := q[i].at.Compare(q[j].at); c != 0 {
		return c < 0
	}
	return q[i].order < q[j].order
}
func (q *queue) Push(x any) { *q = append(*q, x.(arrival)) }
func (q *queue) Pop() any {
	last := len(*q) - 1
	x := (*q)[last]
	*q = (*q)[:last]
	return x
}

func (n *Network) close() {
	n.mu.Lock()
	n.closed = true
	hosts := n.hosts
	n.hosts = nil
	n.mu.Unlock()
	n.end()
	for _, h := range hosts {
		h.end()
	}
	n.running.Wait()
}

// ListenPacket implements node.Sockets.
func (n *Network) ListenPacket(_ context.Context, _, address string) (net.PacketConn, error) {
	at, err := n.bind(address)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	n.native[at] = true
	n.mu.Unlock()
	return n.Socket(at), nil
}

const (
	maxQueueing   = 200 * time.Millisecond // a packet that would wait longer for a downlink is dropped
	packetHeaders = 28                     // bytes of IPv4 and UDP
)

// downlink is the bottleneck on the way to a host. Network.mu guards it.
type downlink struct {
	bitsPerSecond int
	busyUntil     time.Time
}

// LimitRate limits the rate of the packets to a host from other hosts.
// bitsPerSecond must be positive.
func (n *Network) LimitRate(to netip.Addr, bitsPerSecond int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.downlinks[to] = &downlink{bitsPerSecond: bitsPerSecond}
}

// occupy queues bytes, and returns the time until they have passed.
func (l *downlink) occupy(bytes int) time.Duration {
	delay := max(time.Until(l.busyUntil), 0) + time.Duration(8*bytes)*time.Second/time.Duration(l.bitsPerSecond)
	l.busyUntil = time.Now().Add(delay)
	return delay
}
