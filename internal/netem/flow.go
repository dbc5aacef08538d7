// SPDX-License-Identifier: Apache-2.0

package netem

import (
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"margay.dev/wire/wait"
)

const (
	// MaxPackets bounds a flow's packets in flight: 1 GB/s at a delay of 20 ms.
	MaxPackets = 16 << 10
	// UDPHeaders is the size of a datagram's IPv4 and UDP headers.
	UDPHeaders = 28

	tcpHeaders = 52 // IPv4, and TCP with timestamps
	// minQueue is the backlog at which a path drops packets, unless its round trip is longer.
	minQueue = 100 * time.Millisecond
	// A stream reads one quantum of the rate at a time, so that other flows get their turn. It stays
	// readAhead in front of the link, so that a late timer does not leave the link idle.
	quantum, readAhead = 2 * time.Millisecond, 10 * time.Millisecond
	// minRecovery is the time to detect a lost segment on a link with little delay.
	minRecovery = 10 * time.Millisecond
	// A stream has at most window bytes in flight, in maxChunks reads of up to maxChunk bytes.
	window, maxChunks, maxChunk = 4 << 20, 2048, 32 << 10
)

// parcel is a packet, or a chunk of a stream, in flight.
type parcel struct {
	data []byte
	due  time.Time
}

func sleepUntil(ctx context.Context, t time.Time) error {
	if d := time.Until(t); d > 0 {
		wait.Sleep(ctx, d)
	}
	return ctx.Err()
}

// deliver writes each parcel when it is due. A late one holds up those after it.
func deliver(ctx context.Context, inFlight <-chan *parcel, write func([]byte) error) error {
	for p := range inFlight {
		if err := sleepUntil(ctx, p.due); err != nil {
			return err
		}
		if err := write(p.data); err != nil {
			return err
		}
	}
	return nil
}

// Packets passes packets from read to write until either fails or ctx ends. It returns the
// number that it has dropped. Each packet counts as its length plus headers. Packets keeps the slices
// that read returns, and does not interrupt a call of read or write. Only with [Link.Late] does it
// reorder packets, and call write concurrently.
func (p *Path) Packets(ctx context.Context, headers int, read func() ([]byte, error), write func([]byte) error) (dropped int, err error) {
	inFlight := make(chan *parcel, MaxPackets)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return deliver(ctx, inFlight, write) })
	late := detours{start: func(detour <-chan *parcel) {
		g.Go(func() error { return deliver(ctx, detour, write) })
	}}
	for ctx.Err() == nil {
		var data []byte
		if data, err = read(); err != nil {
			break
		}
		due, arrives := p.sendPacket(len(data) + headers)
		if !arrives || len(inFlight) == MaxPackets {
			dropped++
			continue
		}
		lag, onTime := p.drawLag()
		if lag > 0 && !late.send(data, due, lag) {
			onTime = true
		}
		if onTime {
			inFlight <- &parcel{data, due}
		}
	}
	late.close()
	close(inFlight)
	return dropped, cmp.Or(g.Wait(), err, ctx.Err())
}

func (p *Path) sendPacket(size int) (due time.Time, arrives bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	tooLarge := p.link.MTU != 0 && size > p.link.MTU
	queueFull := p.link.Rate != 0 && time.Until(p.busyUntil) > max(minQueue, 2*p.link.Delay)
	if tooLarge || queueFull {
		return due, false
	}
	return p.transmit(size).Add(p.link.Delay), !p.loses()
}

// Stream copies src to dst as TCP would, until either fails or ctx ends. The end of src is delayed like
// its data, and returned as [io.EOF]. Stream does not interrupt a read or write.
//
// A lost segment is sent again a round trip later, and holds up the data after it. The sender does not
// slow down for it: congestion control is not emulated. Its segments fit the MTU, as if a router clamped
// their size.
func (p *Path) Stream(ctx context.Context, dst io.Writer, src io.Reader) error {
	return p.stream(ctx, dst, src, clamped)
}

// UnclampedStream is [Path.Stream] for a sender that never learns the MTU, as behind a router that filters
// ICMP. Each read of src counts as one segment. One that exceeds the MTU stops the stream until it fits.
func (p *Path) UnclampedStream(ctx context.Context, dst io.Writer, src io.Reader) error {
	return p.stream(ctx, dst, src, unclamped)
}

// segmenting says whether a stream's sender knows the MTU.
type segmenting int

const (
	clamped segmenting = iota
	unclamped
)

func (p *Path) stream(ctx context.Context, dst io.Writer, src io.Reader, segments segmenting) error {
	inFlight := make(chan *parcel, maxChunks)
	credit := semaphore.NewWeighted(window)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		return deliver(ctx, inFlight, func(data []byte) (err error) {
			if len(data) > 0 {
				_, err = dst.Write(data)
			}
			credit.Release(int64(len(data)))
			return err
		})
	})
	err := p.readChunks(ctx, src, segments, credit, inFlight)
	close(inFlight)
	return cmp.Or(g.Wait(), err)
}

func (p *Path) readChunks(ctx context.Context, src io.Reader, segments segmenting, credit *semaphore.Weighted, inFlight chan<- *parcel) error {
	buf := make([]byte, maxChunk)
	for {
		link := p.Link()
		size := link.chunkSize()
		if segments == unclamped && link.MTU != 0 { // a low rate must not slice the data to fit
			size = min(maxChunk, max(size, link.segmentSize()+1))
		}
		n, readErr := src.Read(buf[:size])
		if segments == unclamped {
			if err := p.awaitFit(ctx, n); err != nil {
				return err
			}
		}
		if err := credit.Acquire(ctx, int64(n)); err != nil {
			return err
		}
		sent, due := p.sendChunk(n)
		select {
		case inFlight <- &parcel{slices.Clone(buf[:n]), due}:
		case <-ctx.Done():
		}
		if readErr != nil {
			return readErr
		}
		if err := sleepUntil(ctx, sent.Add(-readAhead)); err != nil {
			return err
		}
	}
}

// awaitFit blocks while a segment of the given size exceeds the MTU.
func (p *Path) awaitFit(ctx context.Context, size int) error {
	for {
		p.mu.Lock()
		if p.link.MTU == 0 || size <= p.link.segmentSize() {
			p.mu.Unlock()
			return nil
		}
		if p.changed == nil {
			p.changed = make(chan struct{})
		}
		changed := p.changed
		p.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (l Link) segmentSize() int { return cmp.Or(l.MTU, 1500) - tcpHeaders }

func (l Link) chunkSize() int {
	if l.Rate == 0 {
		return maxChunk
	}
	size := int(min(maxChunk, l.Rate/8/int64(time.Second/quantum)))
	segments := max(1, size/l.segmentSize())
	return min(maxChunk, segments*l.segmentSize())
}

func (p *Path) sendChunk(size int) (sent, due time.Time) {
	const maxRetries = 15 // as in Linux; it bounds the loop at a loss close to 1
	p.mu.Lock()
	defer p.mu.Unlock()
	var total, mostRetries int
	for ; size > 0; size -= p.link.segmentSize() {
		retries := 0
		for retries < maxRetries && p.loses() {
			retries++
		}
		total += (1 + retries) * (min(size, p.link.segmentSize()) + tcpHeaders)
		mostRetries = max(mostRetries, retries)
	}
	sent = p.transmit(total)
	recovery := time.Duration(mostRetries) * max(minRecovery, 2*p.link.Delay)
	if p.lags() {
		recovery += shortLag
	}
	return sent, sent.Add(p.link.Delay + recovery)
}

// The lags of [Link.Late]: before a retransmission, after it, and after an election.
const shortLag, mediumLag, longLag = 30 * time.Millisecond, 300 * time.Millisecond, 3 * time.Second

const maxLatePackets = 1024 // packets of one flow and lag

// lags draws whether a packet is late. The caller holds mu.
func (p *Path) lags() bool { return p.link.Late != 0 && p.random.Float64() < p.link.Late }

// drawLag returns the lag of a datagram's late copy, or zero, and whether a copy arrives on time.
func (p *Path) drawLag() (lag time.Duration, onTime bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.lags() {
		return 0, true
	}
	lags := [...]time.Duration{shortLag, mediumLag, longLag}
	return lags[p.random.IntN(len(lags))], p.random.IntN(2) == 0
}

// detours holds a flow's late datagrams. Each lag has its own queue, which is thus in order of arrival.
type detours struct {
	start func(<-chan *parcel) // begins to deliver a new queue
	byLag map[time.Duration]chan *parcel
}

// send reports false if the queue is full.
func (d *detours) send(data []byte, due time.Time, lag time.Duration) bool {
	if d.byLag == nil {
		d.byLag = map[time.Duration]chan *parcel{}
	}
	if d.byLag[lag] == nil {
		d.byLag[lag] = make(chan *parcel, maxLatePackets)
		d.start(d.byLag[lag])
	}
	select {
	case d.byLag[lag] <- &parcel{data, due.Add(lag)}:
		return true
	default:
		return false
	}
}

func (d *detours) close() {
	for _, queue := range d.byLag {
		close(queue)
	}
}
